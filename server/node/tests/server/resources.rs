//! Memory and file descriptors. Both belong to the whole process, so each test runs in a process of its own.

mod budget;
mod clients;
mod cold_keys;
mod counting;
mod descriptors;
mod large_values;
mod scripts;
