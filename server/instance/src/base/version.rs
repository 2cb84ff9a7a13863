//! The version that the server reports.

/// Redis version that is reported to clients.
pub const REDIS_VERSION: &str = "8.8.0";

/// The same version in the form of a module's.
pub const MODULE_VERSION: i64 = 80_800;
