//! A cluster client that follows redirections, and a load that remembers what was acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::Instance;
use tandem_proto::value::Value;
use tandem_support::stop::Stop;

use crate::stage::TIMEOUT;

pub(super) struct Routed {
    seed: u16,
    connections: BTreeMap<u16, Client>,
}

impl Routed {
    pub(super) fn new(seed: Instance) -> Self {
        let connections = BTreeMap::new();
        Self {
            seed: seed.port,
            connections,
        }
    }

    /// Sends a command that can be repeated, until a node runs it.
    pub(super) fn ask(&mut self, words: &[&str]) -> Result<Value> {
        let (mut port, mut is_asking, begun) = (self.seed, false, Instant::now());
        loop {
            let reply = self.ask_at(port, is_asking, words);
            let error = match reply {
                Ok(Value::Error(text)) => text,
                Ok(reply) => return Ok(reply),
                Err(error) => format!("TRYAGAIN {error}"),
            };
            ensure!(begun.elapsed() < TIMEOUT, "{words:?}: {error}");
            is_asking = error.starts_with("ASK");
            match (error.split(' ').next(), error.rsplit(':').next()) {
                (Some("MOVED" | "ASK"), Some(to)) => port = to.parse()?,
                (Some("TRYAGAIN" | "CLUSTERDOWN"), _) => {
                    port = self.seed;
                    std::thread::sleep(Duration::from_millis(10));
                }
                _ => bail!("{words:?}: {error}"),
            }
        }
    }

    fn ask_at(&mut self, port: u16, is_asking: bool, words: &[&str]) -> Result<Value> {
        let connect = || Client::connect(Instance::at(port).address());
        let mut client = self.connections.remove(&port).map_or_else(connect, Ok)?;
        if is_asking {
            client.call(["ASKING"])?;
        }
        let reply = client.call(words)?;
        self.connections.insert(port, client);
        Ok(reply)
    }
}

/// Writes the numbers from 0 on, each to a key of its own and to one of a few sets.
#[derive(Default)]
pub(super) struct Numbers {
    pub(super) acknowledged: AtomicU64,
    pub(super) longest_wait_ms: AtomicU64,
}

impl Numbers {
    /// Runs `body` while a client goes on writing.
    pub(super) fn write_during<T>(
        &self,
        seed: Instance,
        body: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let mut client = Routed::new(seed);
                while !is_over.load(Ordering::Relaxed) {
                    let (begun, number) =
                        (Instant::now(), self.acknowledged.load(Ordering::Relaxed));
                    client.ask(&["SET", &format!("number:{number}"), &number.to_string()])?;
                    client.ask(&["SADD", &format!("set:{}", number % 20), &number.to_string()])?;
                    self.acknowledged.store(number + 1, Ordering::Relaxed);
                    self.longest_wait_ms
                        .fetch_max(begun.elapsed().as_millis() as u64, Ordering::Relaxed);
                    // Limits the load.
                    std::thread::sleep(Duration::from_millis(3));
                }
                anyhow::Ok(())
            });
            let stop = Stop(&is_over);
            let result = self.wait_for_more().and_then(|()| body());
            let result = result.and_then(|value| self.wait_for_more().map(|()| value));
            drop(stop);
            writer
                .join()
                .expect("the writer does not panic")
                .and(result)
        })
    }

    pub(super) fn wait_for_more(&self) -> Result<()> {
        let goal = self.acknowledged.load(Ordering::Relaxed) + 40;
        wait_for("more writes", TIMEOUT, || {
            Ok((self.acknowledged.load(Ordering::Relaxed) >= goal).then_some(()))
        })
    }

    /// Fails unless a server or a cluster has exactly the acknowledged numbers.
    pub(super) fn check(&self, seed: Instance) -> Result<()> {
        let (mut client, count) = (Routed::new(seed), self.acknowledged.load(Ordering::Relaxed));
        for number in 0..count {
            let value = client.ask(&["GET", &format!("number:{number}")])?;
            ensure!(
                value.as_str() == Some(&number.to_string()),
                "{number} of {count} is {value:?}"
            );
        }
        let mut members = 0;
        for set in 0..20 {
            members += client
                .ask(&["SCARD", &format!("set:{set}")])?
                .as_integer()
                .unwrap_or(0) as u64;
        }
        ensure!(
            members == count,
            "the sets have {members} of {count} members"
        );
        Ok(())
    }
}
