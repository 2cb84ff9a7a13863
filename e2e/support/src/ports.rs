//! Free ports below the range that the kernel hands out, so that no outgoing connection takes one before its
//! server listens.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Result, bail};

/// Offset of the link port from the client port.
pub const LINK_OFFSET: u16 = 2000;
const FIRST: u16 = 10_000;
const LAST: u16 = 29_000;
/// Number of ports that `tandem local` may use, which is enough for five shards.
const LOCAL_PORTS: u16 = 200;

/// Start of the next search, so that a program does not reuse its ports immediately.
static NEXT: AtomicU16 = AtomicU16::new(0);

/// Finds a port that is free together with its link port.
pub fn free() -> Result<u16> {
    find(1)
}

/// Finds a base port for `tandem local`.
pub fn free_base() -> Result<u16> {
    find(LOCAL_PORTS)
}

fn find(count: u16) -> Result<u16> {
    let span = LAST - FIRST - LOCAL_PORTS;
    // Concurrent programs start at different ports.
    let own = (std::process::id() % u32::from(span)) as u16;
    // A client port must not be the link port of another server, which may not be listening at the moment.
    let is_for_clients = |port: u16| ((port - FIRST) / LINK_OFFSET).is_multiple_of(2);
    for _ in 0..2 * span {
        let step = NEXT.fetch_add(count, Ordering::Relaxed);
        let at = FIRST + own.wrapping_add(step) % span;
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let is_usable = |port| is_for_clients(port) && is_free(port) && is_free(port + LINK_OFFSET);
        if (at..at + count).all(is_usable) {
            return Ok(at);
        }
    }
    bail!("no {count} free ports between {FIRST} and {LAST} on loopback")
}
