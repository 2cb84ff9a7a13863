//! The packets between nodes, searched for texts that must not be readable. Needs root.

use std::io::{ErrorKind, Read as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use socket2::{Domain, Protocol, Socket, Type};

/// `ETH_P_ALL` of `linux/if_ether.h`: packets of all protocols, on all interfaces.
const ALL_PROTOCOLS: u16 = 3;
const PACKET_BYTES_MAX: usize = 64 << 10;
/// Size of the receive buffer. Packets are dropped when it is full.
const BUFFER_BYTES: usize = 64 << 20;
/// Interval at which the reader checks whether it has to stop.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

/// Reads the TCP packets of some ports that pass an interface of this machine. Nodes are connected by such
/// interfaces.
#[derive(Debug)]
pub struct Wire {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Result<Vec<u64>>>,
}

impl Wire {
    /// Begins to read, and to count the packets that contain each of the texts.
    pub fn listen(ports: &'static [u16], texts: &[&str]) -> Result<Self> {
        let protocol = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
        let mut socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(protocol))
            .context("failed to open a packet socket")?;
        socket.set_recv_buffer_size(BUFFER_BYTES)?;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        let texts: Vec<Vec<u8>> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
        let is_over = Arc::new(AtomicBool::new(false));
        let until = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            let mut counts = vec![0; texts.len()];
            let mut packet = vec![0; PACKET_BYTES_MAX];
            while !until.load(Ordering::Relaxed) {
                let length = match socket.read(&mut packet) {
                    Ok(length) => length,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                    Err(error) => return Err(error).context("failed to read packets"),
                };
                let packet = &packet[..length];
                if !is_of(packet, ports) {
                    continue;
                }
                for (text, count) in texts.iter().zip(&mut counts) {
                    let mut parts = packet.windows(text.len());
                    *count += u64::from(parts.any(|part| part == text));
                }
            }
            Ok(counts)
        });
        Ok(Self { is_over, thread })
    }

    /// Stops reading, and returns how many packets contained each text.
    pub fn finish(self) -> Result<Vec<u64>> {
        self.is_over.store(true, Ordering::Relaxed);
        let counts = self.thread.join();
        counts.map_err(|_| anyhow!("the thread that reads packets panicked"))?
    }
}

/// Whether an IPv4 packet comes from or goes to one of these TCP ports, and not through the loopback interface,
/// where a story's own clients are.
fn is_of(packet: &[u8], ports: &[u16]) -> bool {
    const SOURCE_ADDRESS: usize = 12;
    const LOOPBACK: u8 = 127;
    let Some(first) = packet.first().filter(|first| *first >> 4 == 4) else {
        return false;
    };
    let header = usize::from(first & 15) * 4;
    let port = |at: usize| {
        let bytes = packet.get(header + at..header + at + 2)?;
        Some(u16::from_be_bytes(bytes.try_into().ok()?))
    };
    let is_local = packet.get(SOURCE_ADDRESS) == Some(&LOOPBACK);
    let ends = [port(0), port(2)];
    !is_local && ends.into_iter().flatten().any(|port| ports.contains(&port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_are_filtered_by_port_and_address() {
        let mut packet = vec![0; 40];
        packet[0] = 0x45;
        packet[12..16].copy_from_slice(&[10, 88, 1, 7]);
        packet[22..24].copy_from_slice(&6379_u16.to_be_bytes());
        assert!(is_of(&packet, &[6379]));
        assert!(!is_of(&packet, &[8379]));
        packet[12] = 127;
        assert!(!is_of(&packet, &[6379]));
        assert!(!is_of(&[0x45], &[6379]), "a part of a packet");
    }
}
