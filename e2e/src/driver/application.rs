//! A client that renews the TTLs of its carts and leases, and revokes its sessions.
//!
//! It writes their contents only once. A site that removes one by an outdated TTL therefore removes it for good.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::health::{PROBE_TIMEOUT, REPORT_LIMIT};
use crate::story::Instance;
use crate::story::begin::timestamp;
use crate::story::instance::command;
use crate::wait::wait_until;

/// Number of carts, of leases and of sessions.
const COUNT: usize = 20;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The TTL of the last renewal, which is longer than any run.
const LAST_TTL: Duration = Duration::from_hours(7 * 24);

/// The keys of one application.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    /// A string without a TTL.
    pub(super) owner: String,
    /// Strings without a TTL, until they are deleted.
    pub(super) sessions: Vec<String>,
    /// Hashes with a TTL.
    carts: Vec<String>,
    /// A hash whose fields are named after the carts, and have TTLs.
    leases: String,
}

/// A running client. It stops at drop.
#[derive(Debug)]
pub struct Application {
    pub(super) keys: Keys,
    entrance: Instance,
    has_sessions: bool,
    /// The thread that renews, which ends when the sender of its next entrance is dropped.
    renewal: Option<(Sender<Instance>, JoinHandle<Result<()>>)>,
}

impl Application {
    /// Writes the keys, and begins to renew them. `name` must differ between applications that share data.
    pub fn start(name: &str, entrance: Instance, ttl: Duration) -> Result<Self> {
        let numbered = |kind| (0..COUNT).map(move |it| format!("{name}:{kind}:{it}"));
        let keys = Keys {
            owner: format!("{name}:owner"),
            sessions: numbered("session").collect(),
            carts: numbered("cart").collect(),
            leases: format!("{name}:leases"),
        };
        wait_until("the keys are written", REPORT_LIMIT, || {
            keys.write(entrance)
        })?;
        let (sender, moves) = channel();
        let renewed = keys.clone();
        let thread = std::thread::spawn(move || renewed.keep_renewing(entrance, ttl, &moves));
        Ok(Self {
            keys,
            entrance,
            has_sessions: true,
            renewal: Some((sender, thread)),
        })
    }

    /// Sends all further commands to another Service.
    pub fn move_to(&mut self, entrance: Instance) {
        self.entrance = entrance;
        if let Some((moves, _)) = &self.renewal {
            // A thread that has ended reports its error in `finish`.
            moves.send(entrance).ok();
        }
    }

    /// Deletes the sessions, as soon as its Service accepts writes.
    pub fn revoke_sessions(&mut self) -> Result<()> {
        let mut delete = command(&["DEL"]);
        delete.arg(&self.keys.sessions);
        wait_until("the sessions are revoked", REPORT_LIMIT, || {
            Ok(delete.exec(&mut self.entrance.connect_with(PROBE_TIMEOUT)?)?)
        })?;
        self.has_sessions = false;
        Ok(())
    }

    /// Ends the renewals with one that lasts. Fails if any of them has missed a cart or a lease.
    pub fn finish(&mut self) -> Result<()> {
        let (moves, thread) = self.renewal.take().context("it has already finished")?;
        drop(moves);
        thread.join().map_err(|_| anyhow!("the renewal panicked"))?
    }

    /// Fails unless an instance has all carts and leases, and has the sessions exactly if they were not revoked.
    pub fn check(&self, instance: Instance) -> Result<()> {
        let mut connection = instance.connect_with(PROBE_TIMEOUT)?;
        let mut pipeline = redis::pipe();
        let mut expected = Vec::new();
        for cart in &self.keys.carts {
            pipeline.hgetall(cart);
            expected.push((cart, hash_of([cart])));
        }
        pipeline.hgetall(&self.keys.leases);
        expected.push((&self.keys.leases, hash_of(&self.keys.carts)));
        let hashes: Vec<BTreeMap<String, u8>> = pipeline.query(&mut connection)?;
        for ((key, expected), found) in expected.into_iter().zip(hashes) {
            ensure!(found == expected, "`{key}` is {found:?} on {instance}");
        }
        let mut exists = command(&["EXISTS"]);
        exists.arg(&self.keys.sessions);
        let found: usize = exists.query(&mut connection)?;
        let expected = if self.has_sessions { COUNT } else { 0 };
        ensure!(
            found == expected,
            "{instance} has {found} sessions of `{}`, expected {expected}",
            self.keys.owner
        );
        Ok(())
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.finish().ok();
    }
}

fn hash_of<'a>(fields: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, u8> {
    fields.into_iter().map(|it| (it.clone(), 1)).collect()
}

impl Keys {
    fn write(&self, entrance: Instance) -> Result<()> {
        let mut pipeline = redis::pipe();
        pipeline.set(&self.owner, 1);
        for (cart, session) in self.carts.iter().zip(&self.sessions) {
            pipeline.hset(cart, cart, 1);
            pipeline.hset(&self.leases, cart, 1);
            pipeline.set(session, 1);
        }
        Ok(pipeline.exec(&mut entrance.connect_with(PROBE_TIMEOUT)?)?)
    }

    /// Sets all TTLs, and returns the numbers of carts and of leases that exist.
    fn renew(&self, entrance: Instance, ttl: Duration) -> Result<[usize; 2]> {
        let mut connection = entrance.connect_with(PROBE_TIMEOUT)?;
        let ttl_ms = ttl.as_millis().to_string();
        let mut of_carts = redis::pipe();
        for cart in &self.carts {
            of_carts.add_command(command(&["PEXPIRE", cart, &ttl_ms]));
        }
        let count = COUNT.to_string();
        let mut of_leases = command(&["HPEXPIRE", &self.leases, &ttl_ms, "FIELDS", &count]);
        of_leases.arg(&self.carts);
        let carts: Vec<i64> = of_carts.query(&mut connection)?;
        let leases: Vec<i64> = of_leases.query(&mut connection)?;
        Ok([carts, leases].map(|replies| replies.iter().filter(|it| **it == 1).count()))
    }

    fn keep_renewing(
        &self,
        mut entrance: Instance,
        ttl: Duration,
        moves: &Receiver<Instance>,
    ) -> Result<()> {
        let mut renewed_at = Instant::now();
        loop {
            let sent_at = Instant::now();
            if let Ok(found) = self.renew(entrance, ttl) {
                self.check_renewal(entrance, found, renewed_at)?;
                renewed_at = sent_at;
            }
            match moves.recv_timeout(RENEWAL_INTERVAL) {
                Ok(next) => entrance = next,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        let found = wait_until("the last renewal", ttl, || self.renew(entrance, LAST_TTL))?;
        self.check_renewal(entrance, found, renewed_at)
    }

    /// The message tells a loss from an outage that was longer than the TTL.
    fn check_renewal(
        &self,
        entrance: Instance,
        found: [usize; 2],
        previous: Instant,
    ) -> Result<()> {
        let [carts, leases] = found;
        ensure!(
            found == [COUNT; 2],
            "at {}, {entrance} has {carts} carts and {leases} leases of `{}` instead of {COUNT}, {:.1?} after the \
             previous renewal",
            timestamp(),
            self.owner,
            previous.elapsed()
        );
        Ok(())
    }
}
