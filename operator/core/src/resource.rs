//! The custom resources as documents: their kinds, their YAML, and the settings and Secrets that they refer to.

pub mod invitation;
pub mod kinds;
pub mod server_config;
pub mod users_file;
pub mod yaml;
