//! The differences between the tiers. Tests have fixed inputs and are patient, so that a change fails or passes for its
//! own reasons. Only the checks before a release run all seeds, draw new ones, and hold the product to real time.

use anyhow::{Context as _, Result};
use std::time::Duration;

/// Set to 1 for the checks before a release.
const THOROUGH_VARIABLE: &str = "TANDEM_THOROUGH";
/// The seed of the tests that play a single one.
const FIXED_SEED: u64 = 1;

fn is_thorough() -> bool {
    std::env::var_os(THOROUGH_VARIABLE).is_some_and(|value| value == "1")
}

/// Returns the distance between the cases that an exhaustive test tries: 1 if all are asked for.
pub fn stride() -> usize {
    size(5, 1)
}

/// Returns how many of a random test's seeds to run.
pub fn seeds(all: u64) -> u64 {
    all.div_ceil(stride() as u64)
}

/// Returns the first value, or the second before a release. For tests of which even a fifth would be slow.
pub fn size<T>(usual: T, thorough: T) -> T {
    if is_thorough() { thorough } else { usual }
}

/// Returns the seed of a test that plays a single one, and has to print it. `variable` repeats a run.
pub fn seed(variable: &str) -> Result<u64> {
    Ok(match number(variable)? {
        Some(requested) => requested,
        None if is_thorough() => fastrand::u32(..).into(),
        None => FIXED_SEED,
    })
}

/// Asserts an upper bound on real time, in the checks before a release. A busy machine can exceed any such bound, so the
/// other tiers rely on the timeouts of their waits.
#[track_caller]
pub fn assert_within(took: Duration, limit: Duration, what: &str) {
    assert!(
        took < limit || !is_thorough(),
        "{what} took {took:?}, and the limit is {limit:?}"
    );
}

/// Returns the number in an environment variable, if that is set.
pub fn number(variable: &str) -> Result<Option<u64>> {
    let parse = |text: std::ffi::OsString| {
        let number = text.to_str().and_then(|text| text.parse().ok());
        number.with_context(|| format!("{variable} must be a number, not `{}`", text.display()))
    };
    std::env::var_os(variable).map(parse).transpose()
}
