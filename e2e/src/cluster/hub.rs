//! A `HubCluster` on the cluster: clients of its members, and how long a write takes from one to another.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};
use tandem_api::HubCluster;

use super::clients::pace;
use super::deployed::{Deployable, Deployed, HEAL_LIMIT, usual_spec};
use crate::story::{Instance, Writers};

/// Members of a story's `HubCluster`.
pub const MEMBERS: [&str; 3] = ["bj", "tj", "sh"];
/// Name of the group that relays their writes.
pub const HUB: &str = tandem_api::hub_cluster::HUB;
/// Pause between two reads of a write that has not arrived yet.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// A `HubCluster` in the namespace of a story.
pub type Hub<'a> = Deployed<'a, HubCluster>;

impl Deployable for HubCluster {
    const NAME: &'static str = "shop";

    fn instance_count(&self) -> usize {
        let members = self
            .spec
            .members
            .iter()
            .filter(|member| member.external.is_none());
        let members = members.map(|member| 1 + usize::from(member.replicas));
        members.sum::<usize>() + usize::from(self.spec.hub.instances)
    }
}

/// Default specification with these members.
pub fn spec_of(members: &[&str]) -> Value {
    let mut spec = usual_spec();
    spec["members"] = members.iter().map(|name| json!({ "name": name })).collect();
    spec
}

impl Hub<'_> {
    /// Starts a client of each of these members, through its Service. `name` must differ between the writers of
    /// one story.
    pub fn writers(&self, name: &str, members: &[&str]) -> Result<Writers> {
        let endpoints = members.iter().map(|member| self.service(member));
        let endpoints = endpoints.collect::<Result<Vec<_>>>()?;
        Ok(Writers::start(name, &endpoints, 1, pace()))
    }

    /// Returns how many full resyncs the members' primaries have received from the hub since their processes started.
    pub fn full_resyncs(&self) -> Result<u64> {
        let groups = self.status()?.groups;
        Ok(groups.iter().map(|group| group.full_resyncs).sum())
    }
}

/// Repeatedly writes at one instance and measures the time until another one has the write.
#[derive(Debug)]
pub struct Forwarding {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Result<Duration>>,
}

impl Forwarding {
    /// Starts measuring, once a first write has arrived.
    pub fn watch(from: Instance, to: Instance) -> Result<Self> {
        forward(from, to, 0)?;
        let is_over = Arc::new(AtomicBool::new(false));
        let until = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            let mut longest = Duration::ZERO;
            let mut number = 1;
            while !until.load(Ordering::Relaxed) {
                longest = longest.max(forward(from, to, number)?);
                number += 1;
            }
            Ok(longest)
        });
        Ok(Self { is_over, thread })
    }

    /// Stops measuring and returns the longest delay.
    pub fn finish(self) -> Result<Duration> {
        self.is_over.store(true, Ordering::Relaxed);
        let longest = self.thread.join();
        longest.map_err(|_| anyhow!("the thread that watches panicked"))?
    }
}

/// Returns how long a write takes from one instance to another.
fn forward(from: Instance, to: Instance, number: u64) -> Result<Duration> {
    let (key, value) = ("forwarded", number.to_string());
    from.ask::<()>(&["SET", key, &value])?;
    let begun = Instant::now();
    let mut reader = to.connect()?;
    while redis::cmd("GET")
        .arg(key)
        .query::<Option<String>>(&mut reader)?
        != Some(value.clone())
    {
        ensure!(
            begun.elapsed() < HEAL_LIMIT,
            "write {number} at {from} does not arrive at {to}"
        );
        std::thread::sleep(LOOK_INTERVAL);
    }
    Ok(begun.elapsed())
}
