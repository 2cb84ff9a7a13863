//! Makes the [optional system calls](crate::optional_calls), to see whether the process survives them.

use crate::optional_calls::OptionalCall;
use crate::{aio, background};
use std::fs::File;
use std::io;

/// Makes the call without a lasting effect. Its result does not count.
pub fn attempt(call: OptionalCall) -> io::Result<()> {
    // `mincore` needs a file that can be mapped.
    let file = File::open("/dev/zero")?;
    let page = 0..rustix::param::page_size() as u64;
    match call {
        OptionalCall::SetPriority => background::lower_priority(),
        OptionalCall::CacheStat => drop(aio::count_by_cachestat(&file, &page)),
        OptionalCall::MinCore => drop(aio::count_by_mincore(&file, &page)),
        OptionalCall::IoSetup => drop(aio::Ring::<()>::new()),
        OptionalCall::Fchown => drop(std::os::unix::fs::fchown(&file, None, None)),
    }
    Ok(())
}
