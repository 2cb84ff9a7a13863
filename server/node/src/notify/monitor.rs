//! `MONITOR`: streams executed commands to clients.

use crate::stats::command_log::redacted;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_lock::Mutex;
use tandem_proto::command::{CommandSpec, Flags};

/// Limit of lines that wait for a worker, in bytes. Beyond it, commands are omitted.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// Clients that have sent `MONITOR`.
#[derive(Debug, Default)]
pub struct Monitors {
    clients: Mutex<Vec<(Arc<Inbox>, Ticket)>>,
    is_active: AtomicBool,
}

impl Monitors {
    pub fn add(&self, inbox: &Arc<Inbox>, ticket: Ticket) {
        let mut clients = self.clients.lock();
        if clients.iter().all(|(_, one)| *one != ticket) {
            clients.push((Arc::clone(inbox), ticket));
        }
        self.is_active.store(true, Ordering::Relaxed);
    }

    pub fn remove(&self, ticket: Ticket) {
        let mut clients = self.clients.lock();
        clients.retain(|(_, one)| *one != ticket);
        self.is_active.store(!clients.is_empty(), Ordering::Relaxed);
    }

    /// Whether any client is monitoring.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Sends a command to the monitoring clients.
    #[cold]
    pub fn show(&self, database: u32, by: impl Display, args: &[&[u8]]) {
        let line: Arc<[u8]> = line(database, by, args).into_bytes().into();
        for (inbox, ticket) in &*self.clients.lock() {
            if inbox.publication_bytes() < WAITING_BYTES_MAX {
                inbox.send(Message::MonitorLine(*ticket, Arc::clone(&line)));
            }
        }
    }
}

/// Whether a command is shown when it ends. Administrative commands never are, and scripts are shown when they begin.
pub fn is_shown(spec: &CommandSpec) -> bool {
    !spec.flags.contains(Flags::ADMIN) && !spec.runs_script()
}

/// Formats a command as Redis does (`replicationFeedMonitors`).
fn line(database: u32, by: impl Display, args: &[&[u8]]) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default();
    let (seconds, micros) = (now.as_secs(), now.subsec_micros());
    let mut line = format!("+{seconds}.{micros:06} [{database} {by}]");
    for arg in redacted(args) {
        line.push_str(" \"");
        for byte in arg {
            match byte {
                b'\'' => line.push('\''),
                0x07 => line.push_str("\\a"),
                0x08 => line.push_str("\\b"),
                _ => line.extend(byte.escape_ascii().map(char::from)),
            }
        }
        line.push('"');
    }
    line + "\r\n"
}
