//! Memory that clients can make a server allocate, measured by a counting allocator. The tests run one at a time.

#![expect(clippy::panic, reason = "what cannot go on fails the test")]

mod budget;
mod clients;
mod counting;
#[path = "../server/support.rs"]
#[expect(
    dead_code,
    reason = "shared with the tests of the server, which use all of it"
)]
mod support;
