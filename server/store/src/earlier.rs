//! Reads what earlier releases have stored. The conversion of their keys needs an open tree, and is in `database/earlier.rs`.

pub(crate) mod tables;
