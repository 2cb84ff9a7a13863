//! Clients that write to each Service of a pair and record every acknowledgement.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::pair::Pair;
use super::timeout_factor::timeout_factor;
use crate::story::ledger::Pace;
use crate::story::{Ledger, Writers};

/// The shortest gap that a ledger records.
const GAP_MIN: Duration = Duration::from_millis(20);

/// Returns the pace of the clients. Their pause is short compared with the measured gaps, and they reconnect when a
/// reply takes half a second. On a busy machine they write less, and leave the processors to the cluster.
pub fn pace() -> Pace {
    let pause_ms = if timeout_factor() == 1 { 2 } else { 50 };
    Pace {
        pause: Duration::from_millis(pause_ms),
        timeout: Duration::from_millis(500) * timeout_factor(),
    }
}

/// Running clients.
#[derive(Debug)]
pub struct Clients {
    rw: Writers,
    a: Writers,
    b: Writers,
}

impl Clients {
    /// Starts two clients of `-rw` and one of each slot's Service. `name` must be unique among the clients of a pair.
    pub fn start(pair: &Pair, name: &str) -> Result<Self> {
        let start = |suffix: &str, count| -> Result<Writers> {
            let endpoint = [pair.service(suffix)?];
            Ok(Writers::start(
                &format!("{name}-{suffix}-"),
                &endpoint,
                count,
                pace(),
            ))
        };
        Ok(Self {
            rw: start("rw", 2)?,
            a: start("a", 1)?,
            b: start("b", 1)?,
        })
    }

    /// Waits until this many more writes to each service were acknowledged.
    pub fn wait_for_more(&self, count: u64) -> Result<()> {
        for writers in [&self.rw, &self.a, &self.b] {
            writers.wait_for_more(count)?;
        }
        Ok(())
    }

    /// The clients of `-rw`.
    pub fn rw(&self) -> &Writers {
        &self.rw
    }

    /// Stops the clients and returns their acknowledged writes.
    pub fn finish(self) -> Result<Acknowledged> {
        Ok(Acknowledged {
            rw: self.rw.finish()?,
            a: self.a.finish()?,
            b: self.b.finish()?,
        })
    }
}

/// The acknowledged writes of each service.
#[derive(Debug)]
pub struct Acknowledged {
    rw: Ledger,
    a: Ledger,
    b: Ledger,
}

impl Acknowledged {
    /// The longest time without an acknowledgement to a client of `-rw` that ended after `since`.
    pub fn rw_outage(&self, since: Instant) -> Duration {
        longest_after(&self.rw, since)
    }

    /// Like [`Self::rw_outage`], for a slot's Service.
    pub fn slot_outage(&self, slot: &str, since: Instant) -> Duration {
        longest_after(if slot == "a" { &self.a } else { &self.b }, since)
    }

    /// Describes the outages of all three Services.
    pub fn outages(&self, since: Instant) -> String {
        let all = [&self.rw, &self.a, &self.b];
        let [rw, a, b] = all.map(|ledger| longest_after(ledger, since).as_millis());
        format!("longest time without an answer: -rw {rw} ms, -a {a} ms, -b {b} ms")
    }

    /// Combines the ledgers of all services.
    pub fn ledger(self) -> Ledger {
        let mut all = self.rw;
        all.merge(self.a);
        all.merge(self.b);
        all
    }
}

fn longest_after(ledger: &Ledger, since: Instant) -> Duration {
    ledger
        .gaps()
        .iter()
        .filter(|gap| gap.from + gap.length >= since)
        .map(|gap| gap.length)
        .max()
        .unwrap_or(GAP_MIN)
}
