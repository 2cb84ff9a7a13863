//! The `tandem` binary under test.

use std::path::PathBuf;

use anyhow::{Context, Result};

/// Path of a binary to test instead of the one of this build.
const BINARY_VARIABLE: &str = "TANDEM_BINARY";
const PREVIOUS_VARIABLE: &str = "TANDEM_PREVIOUS_BINARY";
/// Cargo sets this when it runs a test of the package `tandem`.
const CARGO_VARIABLE: &str = "CARGO_BIN_EXE_tandem";

/// Returns the path of the binary.
pub fn path() -> Result<PathBuf> {
    match std::env::var_os(BINARY_VARIABLE) {
        Some(path) => Ok(path.into()),
        None => of_test_build().with_context(|| format!("{BINARY_VARIABLE} is not set")),
    }
}

/// Returns the path of the binary that cargo has built with the tests.
pub fn of_test_build() -> Result<PathBuf> {
    let path = std::env::var_os(CARGO_VARIABLE).map(PathBuf::from);
    path.context("run this test with `cargo test`")
}

/// Returns the path of the previous release's binary.
pub fn previous() -> Result<PathBuf> {
    let path = std::env::var_os(PREVIOUS_VARIABLE).map(PathBuf::from);
    path.with_context(|| format!("set {PREVIOUS_VARIABLE} to the program of the previous release"))
}
