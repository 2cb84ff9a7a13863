//! Tests of the store through its public interface.

mod batches;
mod log;
mod partitions;
mod recovery;
mod ring;
