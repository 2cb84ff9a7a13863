//! Random numbers from the kernel.

use super::machine::wall_ms;
use std::fmt::Write as _;

/// Returns 64 random bits.
pub fn random_u64() -> u64 {
    let mut bytes = [0; 8];
    // The random generator of the kernel only fails before it is initialised at boot.
    if getrandom::fill(&mut bytes).is_err() {
        return wall_ms().rotate_left(32) ^ u64::from(std::process::id());
    }
    u64::from_le_bytes(bytes)
}

/// Returns this many random hex digits.
pub fn random_hex(digits: usize) -> String {
    let mut text = String::new();
    while text.len() < digits {
        // Writing to a String cannot fail.
        let _ = write!(text, "{:016x}", random_u64());
    }
    text.truncate(digits);
    text
}
