//! Random commands on three masters that replicate at random moments, by log and by state.

mod bits;
mod fields;
mod invariants;
mod modules;
mod order;
mod overruled;
mod records;
mod streams;
