//! The instances of one resource, with their operator, links and clients, and one step of all of them.

use crate::call::{Calls, OPERATOR};
use crate::client::Client;
use crate::failure::Failure;
use crate::history::History;
use crate::hub::Hub;
use crate::identity::server_id;
use crate::instance::{Held, Instance, Layout};
use crate::leaver::Leaver;
use crate::ledger::Ledger;
use crate::link::{Link, LinkContext};
use crate::network::Network;
use crate::report::Report;
use crate::resource::Resource;
use crate::sabotage::Sabotage;
use crate::scrutiny::Scrutiny;
use crate::settings::Settings;
use crate::unrest::Channel;
use crate::witness::Witness;
use crate::workload;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use tandem_link::quorum::Gate;
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_sim::random::Random;

/// Time for which an instance gets writes, and then only reads.
const LULL_MS: u64 = 2_500;

/// All instances, links, clients and checkers of a run.
pub(crate) struct World {
    pub(crate) random: Random,
    pub(crate) settings: Settings,
    pub(crate) sabotage: Sabotage,
    pub(crate) now_ms: u64,
    pub(crate) instances: Vec<Instance>,
    pub(crate) links: Vec<Link>,
    /// The resource and its operator, unless a hub without Kubernetes runs the world.
    pub(crate) operator: Option<Resource>,
    /// Set while no operator runs.
    pub(crate) absent_until_ms: Option<u64>,
    /// Whether the rolling update of [`ElectionSettings`](crate::settings::ElectionSettings) has begun.
    pub(crate) has_begun_update: bool,
    /// The hub, if it runs without Kubernetes.
    pub(crate) hub: Option<Hub>,
    pub(crate) calls: Calls,
    pub(crate) clients: Vec<Client>,
    pub(crate) network: Network,
    pub(crate) history: History,
    /// A group that leaves or has left.
    pub(crate) leaver: Option<Leaver>,
    /// Pairs that cannot reach each other, and until when.
    pub(crate) cuts: BTreeMap<(usize, usize), u64>,
    /// Connections that the first instance cannot open to the second, and until when.
    pub(crate) jams: BTreeMap<(Channel, usize, usize), u64>,
    pub(crate) full_until: BTreeMap<usize, u64>,
    /// Time of the next attempt, by receiver, source and whether the link is a handover.
    pub(crate) backoff: BTreeMap<(usize, usize, bool), u64>,
    /// For each instance, the records and digests that it must have after its next start.
    pub(crate) expected: BTreeMap<usize, (Held, Vec<(StoredDatabase, u128)>)>,
    pub(crate) ledger: Ledger,
    pub(crate) witness: Witness,
    /// By group.
    pub(crate) scrutinies: Vec<Scrutiny>,
    pub(crate) report: Report,
    pub(crate) is_healing: bool,
    pub(crate) trace: Option<String>,
}

impl World {
    pub(crate) fn new(settings: Settings, mut random: Random, sabotage: Sabotage) -> Self {
        let layout = Layout {
            shard: settings.shard,
            databases: settings.databases,
            segment_bytes: settings.segment_bytes,
            large_bytes: settings.large_bytes,
            full_resyncs_max: settings.full_resyncs_max,
            is_durable: settings.always,
            omitted: match sabotage {
                Sabotage::Without(rule) => Some(rule),
                _ => None,
            },
        };
        let mut instances = Vec::new();
        for (group, count) in settings.groups.iter().enumerate() {
            for number in 0..*count {
                let skew_ms = random.below(2_000) as i64 - 1_000;
                let name = format!(
                    "{}{}",
                    server_id(settings.shard, group),
                    char::from(b'a' + number as u8)
                );
                let instance = Instance::new(name.into(), group, layout, skew_ms);
                instance.disk.lie(sabotage == Sabotage::SyncThatLies);
                instances.push(instance);
            }
        }
        let now_ms = 1_000_000;
        let report = Report {
            instances: instances.len() as u64,
            ..Report::default()
        };
        let clients = (0..settings.clients).map(|_| Client::draw(&mut random, settings.is_calm));
        Self {
            clients: clients.collect(),
            network: Network::default(),
            history: History::default(),
            random,
            sabotage,
            now_ms,
            operator: (!settings.has_relay).then(|| Resource::new(&settings, now_ms)),
            hub: settings.has_relay.then(|| Hub::new(&settings.groups)),
            calls: Calls::default(),
            absent_until_ms: None,
            has_begun_update: false,
            scrutinies: settings
                .groups
                .iter()
                .map(|_| Scrutiny::default())
                .collect(),
            jams: BTreeMap::new(),
            settings,
            instances,
            links: Vec::new(),
            leaver: None,
            cuts: BTreeMap::new(),
            full_until: BTreeMap::new(),
            backoff: BTreeMap::new(),
            expected: BTreeMap::new(),
            ledger: Ledger::default(),
            witness: Witness::default(),
            report,
            is_healing: false,
            trace: None,
        }
    }

    /// Records an event if tracing is enabled.
    pub(crate) fn say(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            let text = text();
            tracing::info!("{text}");
            let _written = writeln!(trace, "{} {text}", self.now_ms);
        }
    }

    pub(crate) fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cuts.contains_key(&(a.min(b), a.max(b)))
    }

    /// Whether an instance would answer another one, or the operator, now.
    pub(crate) fn can_reach(&self, from: usize, to: usize) -> bool {
        let instance = &self.instances[to];
        instance.store.is_some() && !instance.is_halted() && !self.is_cut(from, to)
    }

    pub(crate) fn uptime_ms(&self, at: usize) -> u64 {
        self.instances[at].clocks(self.now_ms).uptime_ms
    }

    pub(crate) fn name(&self, at: usize) -> InstanceId {
        self.instances[at].name.clone()
    }

    /// Returns the instances of a group.
    pub(crate) fn group(&self, group: usize) -> Range<usize> {
        let first = self.settings.groups[..group].iter().sum();
        first..first + self.settings.groups[group]
    }

    /// Whether the specification has not scaled an instance away.
    pub(crate) fn is_desired(&self, at: usize) -> bool {
        let group = self.instances[at].group;
        let ordinal = at - self.group(group).start;
        let mut resource = self.operator.iter();
        resource.all(|it| ordinal <= usize::from(it.groups[group].replicas))
    }

    pub(crate) fn is_hub(&self, at: usize) -> bool {
        self.settings.has_hub && self.instances[at].group == 0
    }

    /// Returns the master of a member of a hub without Kubernetes.
    pub(crate) fn master_of(&self, group: usize) -> Option<usize> {
        self.hub.as_ref()?.masters.get(&group).copied()
    }

    /// Returns the instances, and the context for a step of a link.
    pub(crate) fn link_context(&mut self) -> (&mut Vec<Instance>, LinkContext<'_>) {
        let context = LinkContext {
            settings: &self.settings,
            now_ms: self.now_ms,
            sabotage: self.sabotage,
            random: &mut self.random,
        };
        (&mut self.instances, context)
    }

    pub(crate) fn draw_step_ms(&mut self) -> u64 {
        1 + self.random.below(self.settings.step_ms_max) as u64
    }

    /// Lets this much time pass, in which every task takes a step.
    pub(crate) fn step(&mut self, ms: u64) -> Result<(), Failure> {
        self.pass(ms);
        let _step = tracing::info_span!("step", ms = self.now_ms).entered();
        let has_workload = !self.is_healing && !self.settings.is_staged;
        if has_workload && (!self.settings.is_for_application || self.random.below(8) == 0) {
            let commands_max = if self.settings.quorum.is_some() { 7 } else { 4 };
            for _ in 0..self.random.below(commands_max) {
                let written = self.client();
                self.unless_dead(written)?;
            }
        }
        for at in 0..self.instances.len() {
            let kept = self.upkeep(at);
            self.unless_dead(kept)?;
        }
        self.end_dead();
        self.note_reach();
        self.run_clients()?;
        self.move_packets();
        for at in 0..self.instances.len() {
            if self.can_reach(at, at) {
                let _turn = tracing::info_span!("turn", of = %self.instances[at].name).entered();
                self.tend_quorum(at);
                self.tend_book(at);
                self.tend_elector(at);
                self.tend_route(at);
                self.tend_partitions(at)?;
                self.release(at)?;
                self.confirm(at);
                let served = self.serve(at);
                self.unless_dead(served)?;
            }
        }
        self.serve_calls();
        self.end_dead();
        match self.absent_until_ms {
            Some(until) => self.await_operator(until),
            None => self.reconcile()?,
        }
        self.relay()?;
        self.advance_removal();
        for at in 0..self.instances.len() {
            self.supervise(at)?;
            if self.can_reach(at, at) {
                self.dial(at);
            }
        }
        self.move_links()?;
        self.end_dead();
        if self.settings.quorum.is_some() {
            self.check_elections()?;
            self.check_leaders()?;
        }
        Ok(())
    }

    /// Ignores failures of a process that has died.
    pub(crate) fn unless_dead(&self, result: Result<(), Failure>) -> Result<(), Failure> {
        if self.instances.iter().any(|one| one.disk.has_died()) {
            Ok(())
        } else {
            result
        }
    }

    fn client(&mut self) -> Result<(), Failure> {
        let at = match self.settings.quorum {
            Some(_) => self.pick_instance(),
            None => self.random.below(self.instances.len()),
        };
        let group = self.instances[at].group;
        if self.is_leaving(group) || self.instances[at].pause.is_some() {
            return Ok(());
        }
        if self.is_hub(at) {
            return workload::heartbeat(&self.instances[at], self.now_ms);
        }
        if let Some(quorum) = self.settings.quorum {
            if self.gate(at) != Gate::Open {
                return Ok(());
            }
            let is_cut = self.is_cut(at, OPERATOR);
            let is_quiet = is_cut || (self.now_ms / LULL_MS + at as u64).is_multiple_of(2);
            let is_lull = quorum.has_lulls && is_quiet;
            if is_lull || self.random.below(3) == 0 {
                return self.read_or_take_id(at, !is_lull);
            }
        }
        let written = workload::act(
            at,
            &self.instances[at],
            &mut self.ledger,
            self.settings.flushes,
            self.now_ms,
            &mut self.random,
        )?;
        self.report.records += u64::from(written);
        self.withhold(at, written, None);
        if self.sabotage == Sabotage::AnswerBeforeWritten {
            self.observe(at);
        }
        Ok(())
    }

    pub(crate) fn describe(&self) -> String {
        let mut text = format!("{:?}\n", self.leaver);
        for one in &self.instances {
            let (name, obstacle, identity) = (&one.name, one.obstacle(), &one.identity);
            let (role, epoch, members) = (identity.role(), identity.epoch(), &identity.members);
            let (dials, pulls, held) = (&one.dials, &one.pulls, one.held());
            let quorum = one.quorum_status(self.now_ms);
            let _written = writeln!(
                text,
                "{name}: {obstacle:?} {quorum:?} {role:?} epoch {epoch} {members:?} {dials:?} {pulls:?} {held:?}"
            );
        }
        if let Some(plan) = self.operator.iter().find_map(|one| one.last_plan.as_ref()) {
            text += &plan.to_string();
        }
        text
    }
}
