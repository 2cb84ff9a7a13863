//! The few reliable stories that CI runs.

mod external;
mod hub;
mod pair;
mod pod;
mod single;
