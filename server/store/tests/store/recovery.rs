//! Recovery of whole databases after crashes, truncation and damage, and the reports about lost records.

#![expect(clippy::unwrap_used, reason = "helpers of a test fail the test")]

mod age;
mod counters;
mod crash;
mod damaged;
mod ends;
mod hole;
mod large;
mod origins;
mod overtaken;
mod scattered;
mod site;
