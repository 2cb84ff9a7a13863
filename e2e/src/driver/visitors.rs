//! Clients that trust `PING`, as a load balancer does, and read from a returning site as soon as it answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::application::Application;
use super::health::REPORT_LIMIT;
use crate::story::Instance;
use crate::story::begin::timestamp;
use crate::story::instance::command;
use crate::wait::wait_until;

const PAUSE: Duration = Duration::from_millis(50);
/// Longer than an instance delays commands after its start, so that a visit gets the first reply.
const TIMEOUT: Duration = Duration::from_secs(3);

/// One thread for each address. They stop at drop.
#[derive(Debug)]
pub struct Visitors {
    rules: Arc<Rules>,
    visitors: Vec<Visitor>,
}

#[derive(Debug)]
struct Rules {
    sessions: Vec<String>,
    owners: Vec<String>,
    stale_from: Option<Instant>,
    is_over: AtomicBool,
}

#[derive(Debug)]
struct Visitor {
    target: Instance,
    is_served: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

impl Visitors {
    /// Prepares visits that must not find the revoked sessions of these applications. A site that reaches no other one
    /// may show them from `stale_from` on.
    pub fn new(applications: &[Application], stale_from: Option<Instant>) -> Self {
        let keys = applications.iter().map(|it| &it.keys);
        let rules = Rules {
            sessions: keys.clone().flat_map(|it| it.sessions.clone()).collect(),
            owners: keys.map(|it| it.owner.clone()).collect(),
            stale_from,
            is_over: AtomicBool::new(false),
        };
        Self {
            rules: Arc::new(rules),
            visitors: Vec::new(),
        }
    }

    /// Begins to visit an instance.
    pub fn visit_instance(&mut self, instance: Instance) {
        self.visit(instance, false);
    }

    /// Begins to visit a Service, which must also never lead to an instance that has not been filled.
    pub fn visit_service(&mut self, service: Instance) {
        self.visit(service, true);
    }

    fn visit(&mut self, target: Instance, needs_data: bool) {
        let is_served = Arc::new(AtomicBool::new(false));
        let (rules, flag) = (Arc::clone(&self.rules), Arc::clone(&is_served));
        let thread = std::thread::spawn(move || {
            while !rules.is_over.load(Ordering::Relaxed) {
                if let Ok(found) = rules.read(target) {
                    flag.store(true, Ordering::Relaxed);
                    rules.check(target, found, needs_data)?;
                }
                std::thread::sleep(PAUSE);
            }
            Ok(())
        });
        self.visitors.push(Visitor {
            target,
            is_served,
            thread,
        });
    }

    /// Waits until every address has answered once.
    pub fn wait_until_served(&self, limit: Duration) -> Result<()> {
        wait_until("the returning site answers", limit, || {
            for visitor in &self.visitors {
                let is_served = visitor.is_served.load(Ordering::Relaxed);
                ensure!(is_served, "{} has not answered", visitor.target);
            }
            Ok(())
        })
    }

    /// Ends the visits. Fails if one has found outdated data, or if an address has never answered.
    pub fn finish(mut self) -> Result<()> {
        let served = self.wait_until_served(REPORT_LIMIT);
        self.rules.is_over.store(true, Ordering::Relaxed);
        for visitor in self.visitors.drain(..) {
            let visited = visitor.thread.join();
            visited.map_err(|_| anyhow!("a visitor panicked"))??;
        }
        served
    }
}

impl Drop for Visitors {
    fn drop(&mut self) {
        self.rules.is_over.store(true, Ordering::Relaxed);
        for visitor in self.visitors.drain(..) {
            visitor.thread.join().ok();
        }
    }
}

impl Rules {
    /// Returns the numbers of sessions and of owners, if the target answers `PING`.
    fn read(&self, target: Instance) -> Result<(usize, usize)> {
        let mut pipeline = redis::pipe();
        pipeline.add_command(command(&["PING"]));
        pipeline.exists(&self.sessions);
        pipeline.exists(&self.owners);
        let mut connection = target.connect_with(TIMEOUT)?;
        let (_, sessions, owners): (String, usize, usize) = pipeline.query(&mut connection)?;
        Ok((sessions, owners))
    }

    fn check(&self, target: Instance, found: (usize, usize), needs_data: bool) -> Result<()> {
        let (sessions, owners) = found;
        let may_be_stale = self.stale_from.is_some_and(|it| Instant::now() >= it);
        ensure!(
            sessions == 0 || may_be_stale,
            "at {}, {target} answers PING and shows {sessions} revoked sessions",
            timestamp()
        );
        ensure!(
            owners == self.owners.len() || !needs_data,
            "at {}, the Service {target} answers PING and has only {owners} of {:?}",
            timestamp(),
            self.owners
        );
        Ok(())
    }
}
