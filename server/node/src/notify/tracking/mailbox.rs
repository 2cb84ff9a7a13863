//! Invalidations that wait for the worker of a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_lock::Mutex;
use tandem_proto::reply::{Protocol, Reply};

/// Size of waiting keys above which the whole cache is invalidated instead.
const PENDING_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Default)]
struct Pending {
    /// Whether all keys are invalid, which makes the other keys redundant.
    is_all: bool,
    keys: Vec<Vec<u8>>,
    /// Keys by prefix. Those of one prefix share a message.
    broadcasts: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    bytes: usize,
    /// Id of the closed connection that should have received an invalidation.
    broken_redirect: Option<u64>,
}

/// Invalidations for one connection.
#[derive(Debug)]
pub struct Mailbox {
    inbox: Arc<Inbox>,
    ticket: Ticket,
    pending: Mutex<Pending>,
    /// Changed only while `pending` is locked.
    has_pending: AtomicBool,
    is_closed: AtomicBool,
}

impl Mailbox {
    pub fn new(inbox: &Arc<Inbox>, ticket: Ticket) -> Arc<Self> {
        Arc::new(Self {
            inbox: Arc::clone(inbox),
            ticket,
            pending: Mutex::default(),
            has_pending: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Returns the id of the connection.
    pub fn client(&self) -> u64 {
        self.ticket.client
    }

    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    #[inline]
    pub fn has_pending(&self) -> bool {
        self.has_pending.load(Ordering::Acquire)
    }

    fn post(&self, add: impl FnOnce(&mut Pending)) {
        let mut pending = self.pending.lock();
        add(&mut pending);
        if pending.is_all || pending.bytes > PENDING_BYTES_MAX {
            *pending = Pending {
                is_all: true,
                broken_redirect: pending.broken_redirect,
                ..Pending::default()
            };
        }
        if !self.has_pending.swap(true, Ordering::AcqRel) {
            self.inbox.send(Message::Invalidated(self.ticket));
        }
    }

    pub(super) fn invalidate(&self, key: &[u8]) {
        self.post(|pending| {
            pending.bytes += size_of::<Vec<u8>>() + key.len();
            pending.keys.push(key.to_vec());
        });
    }

    pub(super) fn broadcast(&self, prefix: &[u8], key: &[u8]) {
        self.post(|pending| {
            let keys = pending.broadcasts.entry(prefix.to_vec()).or_default();
            if keys.insert(key.to_vec()) {
                pending.bytes += size_of::<Vec<u8>>() + key.len();
            }
        });
    }

    pub(super) fn invalidate_all(&self) {
        self.post(|pending| pending.is_all = true);
    }

    pub(super) fn redirect_broke(&self, target: u64) {
        self.post(|pending| pending.broken_redirect = Some(target));
    }

    /// Writes the waiting messages. RESP2 can only deliver them to a client with subscriptions.
    #[cold]
    pub fn deliver(&self, is_subscribed: bool, reply: &mut Reply<'_>) {
        let pending = {
            let mut pending = self.pending.lock();
            self.has_pending.store(false, Ordering::Release);
            std::mem::take(&mut *pending)
        };
        let head: &[&str] = match reply.protocol() {
            Protocol::Resp3 => &["invalidate"],
            Protocol::Resp2 if is_subscribed => &["message", "__redis__:invalidate"],
            Protocol::Resp2 => return,
        };
        let begin = |reply: &mut Reply<'_>| {
            reply.push(head.len() + 1);
            for word in head {
                reply.bulk(word.as_bytes());
            }
        };
        if pending.is_all {
            begin(reply);
            reply.null();
        }
        for key in &pending.keys {
            begin(reply);
            reply.array(1);
            reply.bulk(key);
        }
        for keys in pending.broadcasts.values() {
            begin(reply);
            reply.array(keys.len());
            for key in keys {
                reply.bulk(key);
            }
        }
        if let (Some(target), Protocol::Resp3) = (pending.broken_redirect, reply.protocol()) {
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(target as i64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_waiting_keys_invalidate_the_whole_cache() {
        let (_poll, inbox) = tandem_instance::base::inbox::poll_with_inbox(0).unwrap();
        let mailbox = Mailbox::new(
            &inbox,
            Ticket {
                index: 0,
                client: 1,
            },
        );
        for byte in 0..10 {
            mailbox.broadcast(b"", &vec![byte; PENDING_BYTES_MAX / 8]);
        }
        assert_eq!(inbox.take().len(), 1);
        let mut bytes = Vec::new();
        mailbox.deliver(false, &mut Reply::new(&mut bytes, Protocol::Resp3));
        assert_eq!(bytes, b">2\r\n$10\r\ninvalidate\r\n_\r\n");
    }
}
