//! Sessions that another connection carries, for duplications and moves of partitions.

pub mod pieces;
pub mod single;
