//! Stories that run the real binary. `TANDEM_FULL=1` makes their data ten times larger. Each
//! prints what it measured.
//!
//! ```text
//! stage         pairs behind proxies, replicas
//! pair          two masters write
//! rebuild       a pair is broken, rebuilt, refused
//! replica       replicas join, leave and are promoted
//! sentinel      three real Sentinels promote a replica
//! commands      commands on replicas
//! merge         results of concurrent writes
//! durability    kill -9, flipped bytes, full disks, fsync, memory
//! full_resync   interrupted and killed full resyncs
//! hub           more than two masters, with a hub between them
//! backup        backups and restores
//! copy          copies from Redis and Kvrocks
//! duplication   databases that are shared between clusters
//! sites         a site is lost, and returns
//! plugin        `kubectl tandem` without a cluster
//! releases      files and messages of earlier releases
//! ```

mod backup;
mod commands;
mod copy;
mod duplication;
mod durability;
mod full_resync;
mod hub;
mod merge;
mod pair;
mod plugin;
mod rebuild;
mod releases;
mod replica;
mod sentinel;
mod service;
mod sites;
mod stage;
