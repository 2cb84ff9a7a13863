//! A world that a test drives: it has no random faults and no random writes. The test makes each change itself, and
//! names each state that the world must reach. So it cannot pass without reaching its case.

use crate::call::Command;
use crate::instance::holds_more;
use crate::sabotage::Sabotage;
use crate::settings::Settings;
use crate::workload;
use crate::world::World;
use std::sync::Arc;
use tandem_proto::status::LinkState;
use tandem_proto::{Epoch, StoredDatabase};
use tandem_sim::random::Random;
use tandem_store::Database;

/// Simulated time within which a world has to reach a state.
const REACH_MS_MAX: u64 = 10_000;

impl World {
    fn staged(settings: Settings) -> Self {
        let mut world = Self::new(settings, Random::new(0), Sabotage::None);
        world.trace = Some(String::new());
        world
    }

    /// Returns a world that its operator or its hub has formed.
    pub(crate) fn formed(settings: Settings) -> Self {
        let mut world = Self::staged(settings);
        world.reach("the world has formed", Self::has_converged);
        world
    }

    /// Returns a group without an operator. Its instances run, and have no roles.
    pub(crate) fn unmanaged(count: usize) -> Self {
        let mut world = Self::staged(Settings::for_stage(&[count]));
        world.operator = None;
        world.reach("all instances run", |it| {
            it.instances.iter().all(|one| one.store.is_some())
        });
        world
    }

    /// Returns a group without an operator, whose first instance is the primary of epoch 1. All have its first write.
    pub(crate) fn replicating(count: usize) -> Self {
        let mut world = Self::unmanaged(count);
        world.appoint(0, 1);
        world.write(0, "SET first 1");
        for replica in 1..count {
            world.attach(replica, 0, 1);
            world.reach("a replica has the first write", |it| !it.lacks(replica, 0));
        }
        world
    }

    /// Lets time pass until a condition holds. Fails with the trace of the world if that takes too long.
    #[track_caller]
    pub(crate) fn reach(&mut self, state: &str, holds: impl Fn(&Self) -> bool) {
        let until_ms = self.now_ms + REACH_MS_MAX;
        let mut stepped = Ok(());
        while stepped.is_ok() && self.now_ms < until_ms && !holds(self) {
            let step_ms = self.draw_step_ms();
            stepped = self.step(step_ms);
        }
        assert!(
            stepped.is_ok() && holds(self),
            "not reached: {state}\nlast step: {stepped:?}\n{}{}",
            self.trace.as_deref().unwrap_or_default(),
            self.describe()
        );
    }

    /// Lets time pass.
    #[track_caller]
    pub(crate) fn idle(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        self.reach("the end of a wait", |it| it.now_ms >= until_ms);
    }

    /// Runs a command that must succeed at once.
    #[track_caller]
    pub(crate) fn order(&mut self, at: usize, command: &Command) {
        let outcome = self.execute(at, command, self.now_ms);
        let is_done = matches!(outcome, std::task::Poll::Ready(Ok(_)));
        assert!(is_done, "{command:?} at {at}: {outcome:?}");
    }

    /// Makes an instance the primary in Async mode. It collects no writes first.
    #[track_caller]
    pub(crate) fn appoint(&mut self, at: usize, epoch: u64) {
        let epoch = Epoch(epoch);
        let from = Vec::new();
        self.order(at, &Command::Promote { epoch, from });
    }

    /// Makes an instance a replica.
    #[track_caller]
    pub(crate) fn attach(&mut self, replica: usize, primary: usize, epoch: u64) {
        let epoch = Epoch(epoch);
        self.order(replica, &Command::Follow { epoch, primary });
    }

    /// Runs a command that must write a record to database 0.
    #[track_caller]
    pub(crate) fn write(&mut self, at: usize, line: &str) {
        let served = workload::request(&self.instances[at], line, self.now_ms, &mut self.random);
        let has_written = matches!(served, Ok(Some((_, Some(_)))));
        assert!(has_written, "{line} at {at}: {served:?}");
    }

    /// Returns database 0 of an instance, and opens it if necessary.
    pub(crate) fn database(&self, at: usize) -> Arc<Database> {
        let opened = self.instances[at].store().database(StoredDatabase(0));
        Arc::clone(opened.expect("the disk works").expect("it exists"))
    }

    /// Whether an instance lacks a record that another one has.
    pub(crate) fn lacks(&self, at: usize, other: usize) -> bool {
        holds_more(&self.instances[other].held(), &self.instances[at].held())
    }

    /// Whether a receiver shows this state for its link to a source.
    pub(crate) fn shows(&self, receiver: usize, source: usize, state: LinkState) -> bool {
        let dial = self.instances[receiver].dials.get(&source);
        dial.is_some_and(|it| it.state == state)
    }
}
