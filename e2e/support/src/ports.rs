//! Free ports below the range that the kernel hands out, so that no outgoing connection takes one before its
//! server listens.
//!
//! A port belongs to the thread that asked for it until that thread ends. A test can therefore stop a server and start
//! it again, while others run beside it.
//!
//! Programs exclude each other by *blocks* of ports. A program reserves a block by binding its first port for UDP, which
//! no server uses, and which the kernel releases even if the program is killed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use anyhow::{Result, bail};
use socket2::{Domain, Socket, Type};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

/// Offset of the link port from the client port.
pub const LINK_OFFSET: u16 = 2000;
const FIRST: u16 = 10_000;
const LAST: u16 = 29_000;
/// Number of ports that `tandem local` may use, which is enough for five shards.
const LOCAL_PORTS: u16 = 200;
/// Number of ports in a block.
const BLOCK_PORTS: u16 = 50;
/// Number of places that a search tries. About one in five has enough client ports for `tandem local`.
const ATTEMPTS: usize = 10_000;

struct Taken {
    /// Where the next search starts, so that a program does not reuse its ports immediately.
    next: Option<u16>,
    /// Owner of each port.
    owners: BTreeMap<u16, Weak<()>>,
    /// The reserved blocks, by their first ports.
    blocks: BTreeMap<u16, UdpSocket>,
}

impl Taken {
    const fn new() -> Self {
        Self {
            next: None,
            owners: BTreeMap::new(),
            blocks: BTreeMap::new(),
        }
    }

    /// Whether a port can be handed out. Its block may stay reserved until the next release.
    fn is_usable(&mut self, port: u16) -> bool {
        let all = [port, port + LINK_OFFSET, port + DUPLICATION_PORT_OFFSET];
        is_for_clients(port)
            && !self.owners.contains_key(&port)
            && self.reserve_block(port)
            && all.into_iter().all(is_free)
    }

    /// Reserves the block of a port. Returns false if another program has it.
    fn reserve_block(&mut self, port: u16) -> bool {
        let first = port - port % BLOCK_PORTS;
        if let Entry::Vacant(block) = self.blocks.entry(first) {
            let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) else {
                return false;
            };
            block.insert(socket);
        }
        true
    }

    /// Releases the ports of threads that have ended, and the blocks in which no port has an owner.
    fn release_unused(&mut self) {
        self.owners.retain(|_, owner| owner.strong_count() > 0);
        let owners = &self.owners;
        self.blocks
            .retain(|first, _| owners.range(*first..*first + BLOCK_PORTS).next().is_some());
    }
}

static TAKEN: Mutex<Taken> = Mutex::new(Taken::new());

thread_local! {
    static THREAD: Arc<()> = Arc::default();
}

/// Finds a port that is free together with its link port and duplication port.
pub fn free() -> Result<u16> {
    find(1)
}

/// Finds a base port for `tandem local`.
pub fn free_base() -> Result<u16> {
    find(LOCAL_PORTS)
}

fn find(count: u16) -> Result<u16> {
    let mut taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
    find_in(&mut taken, count)
}

fn find_in(taken: &mut Taken, count: u16) -> Result<u16> {
    // After a failure, the search jumps to a random port. Two programs that each went on to the next block could keep
    // taking it from each other, and neither would find several in a row.
    let drawn = std::iter::repeat_with(|| fastrand::u16(FIRST..LAST - count));
    for first in taken.next.into_iter().chain(drawn).take(ATTEMPTS) {
        taken.release_unused();
        let ports = first..first + count;
        if !ports.clone().all(|port| taken.is_usable(port)) {
            continue;
        }
        let owner = THREAD.with(Arc::downgrade);
        taken.next = Some(ports.end);
        taken.owners.extend(ports.map(|port| (port, owner.clone())));
        return Ok(first);
    }
    taken.release_unused();
    bail!("no {count} free ports between {FIRST} and {LAST} on loopback");
}

/// A client port must not be, or have as its link port, the link port or duplication port of another server, which may
/// not be listening at the moment.
fn is_for_clients(port: u16) -> bool {
    port < LAST && (port - FIRST) % (2 * LINK_OFFSET) < LINK_OFFSET / 2
}

/// Binds without listening. A process that another thread is starting holds a copy of the socket for a moment, and a
/// listening one would block the port.
fn is_free(port: u16) -> bool {
    let bind = |socket: Socket| {
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
    };
    Socket::new(Domain::IPV4, Type::STREAM, None)
        .and_then(bind)
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_handed_out_again_only_after_its_thread_has_ended() {
        let own = free().unwrap();
        // More than fit between the first and the last port.
        for _ in 0..100 {
            let base = std::thread::spawn(free_base).join().unwrap().unwrap();
            assert!(
                !(base..base + LOCAL_PORTS).contains(&own),
                "{own} in {base}"
            );
        }
    }

    #[test]
    fn another_program_gets_other_ports_before_any_server_listens() {
        let own = free_base().unwrap();
        let mut program = Taken::new();
        program.next = Some(own);
        let other = find_in(&mut program, LOCAL_PORTS).unwrap();
        assert!(own.abs_diff(other) >= LOCAL_PORTS, "{own} and {other}");
    }

    #[test]
    fn programs_that_search_from_the_same_port_all_find_some() {
        let search = || {
            for _ in 0..50 {
                let mut program = Taken::new();
                program.next = Some(FIRST);
                find_in(&mut program, LOCAL_PORTS).unwrap();
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(search);
            }
        });
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }
}
