//! The replies and effects of each family of commands, at a single site.

mod all_types;
mod bitmap;
mod counter;
mod dump;
mod fast;
mod geo;
mod hash;
mod hyperloglog;
mod keys;
mod list;
mod scan;
mod set;
mod stream;
mod string;
mod zset;
