//! Clients that write to partition 0 on every instance, whatever its role and its map say.

use crate::shards::key_of;
use crate::support::{Site, until};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tandem_proto::ShardId;
use tandem_proto::value::Value;
use tandem_support::client::Client;

/// Pause of a client between two writes.
const PERIOD: Duration = Duration::from_millis(20);

/// An acknowledged `SADD`.
struct Write {
    shard: ShardId,
    member: String,
    sent: Instant,
    answered: Instant,
}

/// The clients stop when this is dropped.
pub(super) struct Writers(Arc<Mutex<Vec<Write>>>);

impl Writers {
    /// Starts a client for each of these shards and ports.
    pub(super) fn start(instances: impl Iterator<Item = (ShardId, u16)>) -> Self {
        static NEXT_MEMBER: AtomicU64 = AtomicU64::new(0);
        let writes = Arc::new(Mutex::new(Vec::new()));
        for (shard, port) in instances {
            let (writes, key, mut connection) = (Arc::downgrade(&writes), key_of(0), None);
            std::thread::spawn(move || {
                while writes.strong_count() > 0 {
                    std::thread::sleep(PERIOD);
                    let connect = || Client::connect((Ipv4Addr::LOCALHOST, port).into()).ok();
                    let Some(mut client) = connection.take().or_else(connect) else {
                        continue;
                    };
                    let member = NEXT_MEMBER.fetch_add(1, Ordering::Relaxed).to_string();
                    let sent = Instant::now();
                    let reply = client.call(["SADD", &key, &member]);
                    connection = reply.is_ok().then_some(client);
                    if let (Ok(Value::Integer(_)), Some(writes)) = (reply, writes.upgrade()) {
                        writes.lock().push(Write {
                            shard,
                            member,
                            sent,
                            answered: Instant::now(),
                        });
                    }
                }
            });
        }
        Self(writes)
    }

    /// Waits until a shard has acknowledged a write that was sent after this call.
    pub(super) fn await_write(&self, shard: ShardId) {
        let begun = Instant::now();
        until(&format!("a write to shard {shard}"), || {
            let writes = self.0.lock();
            writes.iter().any(|it| it.shard == shard && it.sent > begun)
        });
    }

    /// Asserts that the old shard took no write after the first one of the new shard, `to`.
    pub(super) fn assert_one_writer(&self, to: ShardId) {
        let writes = self.0.lock();
        let (new, old): (Vec<_>, Vec<_>) = writes.iter().partition(|it| it.shard == to);
        let last_old = old.iter().map(|it| it.sent).max();
        let first_new = new.iter().map(|it| it.answered).min();
        assert!(last_old < first_new, "both shards have taken writes");
    }

    /// Returns the members whose addition was acknowledged.
    pub(super) fn acknowledged(&self) -> BTreeSet<String> {
        self.0.lock().iter().map(|it| it.member.clone()).collect()
    }
}

/// Returns the members that an instance has.
pub(super) fn members(site: &Site) -> BTreeSet<String> {
    let reply = site.client().call(&["SMEMBERS", &key_of(0)]);
    let all = reply.as_elements().unwrap_or_else(|| panic!("{reply:?}"));
    let text = |it: &Value| it.as_str().expect("a member").to_owned();
    all.iter().map(text).collect()
}
