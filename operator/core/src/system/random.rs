//! Random strings from the operating system's generator.

use std::io;

use data_encoding::HEXLOWER;

/// Entropy of a generated password.
pub const PASSWORD_BYTES: usize = 24;

/// Generates a password.
pub fn random_password() -> io::Result<String> {
    random_hex(PASSWORD_BYTES)
}

/// Returns `bytes` random bytes as lower-case hexadecimal digits.
pub fn random_hex(bytes: usize) -> io::Result<String> {
    let mut random = vec![0_u8; bytes];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(HEXLOWER.encode(&random))
}
