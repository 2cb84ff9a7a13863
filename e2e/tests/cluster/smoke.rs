//! The few reliable stories that CI runs.

mod hub;
mod pair;
mod pod;
mod single;
