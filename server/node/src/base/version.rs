//! The version that the server reports.

/// Version of Redis that clients are told.
pub const REDIS_VERSION: &str = "7.2.0";
