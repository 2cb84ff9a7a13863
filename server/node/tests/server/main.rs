//! Tests that start the server in this process and use its sockets.

#![expect(clippy::panic, reason = "what cannot go on fails the test")]

mod acknowledged;
mod acl;
mod against_redis;
mod basics;
mod blocking;
mod client_expectations;
mod client_filters;
mod clocks;
mod commands;
mod encrypted;
mod eviction;
mod failover;
mod features;
mod feed;
mod files;
mod gate;
mod healing;
mod import;
mod info;
mod keyspace_events;
mod large;
mod limits;
mod measuring;
mod migrate;
mod modules;
mod monitor;
mod pair;
mod passwords;
mod pause;
mod pubsub;
mod quorum;
mod replicas;
mod resources;
mod restart;
mod rw;
mod scripts;
mod sentinel;
mod shards;
mod stalls;
mod support;
mod swap;
mod tracking;
mod upkeep;
mod waiting;
