//! Random numbers from the kernel.

use super::machine::wall_ms;
use data_encoding::HEXLOWER;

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
    let words = std::iter::repeat_with(random_u64).take(digits.div_ceil(16));
    let mut text = HEXLOWER.encode(&Vec::from_iter(words.flat_map(u64::to_le_bytes)));
    text.truncate(digits);
    text
}
