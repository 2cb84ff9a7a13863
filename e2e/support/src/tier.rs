//! The two tiers of the tests. `cargo test` runs the quick one, and CI the full one.
//!
//! The full tier adds the tests that are marked `#[ignore = "long"]`, and runs more seeds of the random tests.

/// Set to 1 for all seeds and cases.
const VARIABLE: &str = "TANDEM_ALL_SEEDS";

/// Returns the distance between the cases that an exhaustive test tries: 1 if all are asked for.
pub fn stride() -> usize {
    let is_full = std::env::var_os(VARIABLE).is_some_and(|value| value == "1");
    if is_full { 1 } else { 5 }
}

/// Returns how many of a random test's seeds to run.
pub fn seeds(all: u64) -> u64 {
    all.div_ceil(stride() as u64)
}
