//! Clusters of groups of instances around the real catalog. Logs and links are reduced to what the
//! decisions depend on: order, durability and reachability.

use crate::duplication::{
    Catalog, Command, CommandError, Comparison, Facts, Holding, Holdings, Remote, Surplus,
};
use crate::reservations::Frontier;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tandem_merge::Origin;
use tandem_proto::status::duplication::Terms;
use tandem_proto::{Epoch, ServerId, StoredDatabase};

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Changed fields of the catalog, by the time of the change.
type Log = BTreeMap<u64, Rc<Vec<(String, Option<Vec<u8>>)>>>;

/// Returns the command that adds a running duplication without a writer.
pub(super) fn add(terms: Terms) -> Command {
    Command::Add {
        terms,
        is_frozen: false,
        initial_writer: None,
    }
}

#[derive(Default)]
pub(super) struct Instance {
    pub(super) cluster: usize,
    pub(super) group: ServerId,
    /// A group has two primaries while the former one is cut off.
    pub(super) is_master: bool,
    pub(super) catalog: Catalog,
    /// Contents of database 0.
    pub(super) data: Frontier,
    /// The last `FLUSHDB` of a client of this instance.
    flush: Frontier,
    log: Log,
    durable: Log,
}

impl Instance {
    pub(super) fn is_open(&self) -> bool {
        let holds = |frontier: &Frontier| self.data.lacks(frontier) == 0;
        self.is_master && !self.catalog.is_closed(StoredDatabase(0), holds)
    }

    pub(super) fn sync(&mut self) {
        self.durable = self.log.clone();
    }

    pub(super) fn lose_power(&mut self) {
        self.log = self.durable.clone();
        self.read();
    }

    fn read(&mut self) {
        let changes = self.log.values().flat_map(|changes| changes.iter());
        let fields: BTreeMap<_, _> = changes.map(|(field, value)| (field, value)).collect();
        self.catalog = Catalog::decode(fields.into_values().flatten());
    }

    fn is_gateway(&self) -> bool {
        self.is_master && self.catalog.gateway == self.group
    }

    fn surplus(&self, there: &Frontier) -> Surplus {
        if there.lacks(&self.flush) > 0 {
            Surplus::Unsafe
        } else if there.lacks(&self.data) > 0 {
            Surplus::Writes
        } else {
            Surplus::Nothing
        }
    }
}

#[derive(Default)]
pub(super) struct World {
    pub(super) instances: Vec<Instance>,
    /// Disables a rule: primaries report without waiting for their group to sync the catalog.
    pub(super) is_careless: bool,
    /// Refusals of other clusters.
    pub(super) refusals: BTreeSet<String>,
    now: u64,
}

impl World {
    /// Creates named clusters from the server id of each of their instances.
    pub(super) fn new(clusters: &[&[u32]]) -> Self {
        let mut world = Self::default();
        for (cluster, groups) in clusters.iter().enumerate() {
            let (first, mut seen) = (world.instances.len(), BTreeSet::new());
            world.instances.extend(groups.iter().map(|group| Instance {
                cluster,
                group: ServerId(*group),
                is_master: seen.insert(*group),
                ..Instance::default()
            }));
            world
                .run(first, Command::Cluster(NAMES[cluster].into()))
                .unwrap();
        }
        world
    }

    /// Replaces the only instance of a cluster by an empty one with this server id.
    pub(super) fn rebuild(&mut self, cluster: usize, group: u32) {
        let at = self.gateway(cluster);
        self.instances[at] = Instance {
            cluster,
            group: ServerId(group),
            is_master: true,
            ..Instance::default()
        };
        // Ids of duplications are seconds.
        self.now += 10_000;
        self.run(at, Command::Cluster(NAMES[cluster].into()))
            .unwrap();
    }

    pub(super) fn gateway(&self, cluster: usize) -> usize {
        let mut all = self.instances.iter();
        all.position(|one| one.cluster == cluster && one.is_gateway())
            .unwrap()
    }

    /// Adds both sides of a duplication between (cluster, database) pairs. Returns their ids.
    pub(super) fn duplicate(
        &mut self,
        one: (usize, u32),
        other: (usize, u32),
        merges: bool,
    ) -> [u64; 2] {
        [(one, other), (other, one)].map(|(own, far)| {
            let (at, remote) = (self.gateway(own.0), NAMES[far.0].to_owned());
            self.run(at, Command::Remote(remote.clone(), Remote::default()))
                .unwrap();
            let terms = Terms {
                database: StoredDatabase(own.1),
                remote,
                target: StoredDatabase(far.1),
                merges,
                ..Terms::default()
            };
            self.run(at, add(terms)).unwrap().unwrap()
        })
    }

    /// Adds one side of a duplication of database 0, and returns its id.
    pub(super) fn add_side(&mut self, cluster: usize, other: usize, writer: Option<&str>) -> u64 {
        let at = self.gateway(cluster);
        let remote = NAMES[other].to_owned();
        self.run(at, Command::Remote(remote.clone(), Remote::default()))
            .unwrap();
        let command = Command::Add {
            terms: Terms {
                remote,
                ..Terms::default()
            },
            is_frozen: false,
            initial_writer: writer.map(str::to_owned),
        };
        self.run(at, command).unwrap().unwrap()
    }

    fn holdings(&self, own: &Instance) -> Holdings {
        let compare = |(ids, terms): (_, &Terms)| {
            let mut all = self.instances.iter();
            let other = all.find(|one| one.is_gateway() && NAMES[one.cluster] == terms.remote)?;
            let surplus = own.surplus(&other.data);
            let is_flushed = surplus == Surplus::Unsafe;
            Some(Comparison {
                ids,
                surplus,
                is_flushed,
            })
        };
        let waiting = own.catalog.awaiting_comparison().into_iter();
        let holding = Holding {
            applied: own.data.clone(),
            durable: own.data.clone(),
            has_keys: own.data != Frontier::default(),
            comparisons: waiting.filter_map(compare).collect(),
        };
        Holdings::from([(StoredDatabase(0), holding)])
    }

    pub(super) fn facts(&self, at: usize) -> Facts {
        let own = &self.instances[at];
        let (near, far): (Vec<_>, Vec<_>) = self
            .instances
            .iter()
            .partition(|one| one.cluster == own.cluster);
        let gateways = far
            .iter()
            .filter(|one| one.is_gateway() && own.catalog.remotes.contains_key(NAMES[one.cluster]));
        Facts {
            // The clocks of the instances disagree.
            now_ms: self.now + 100 * (at as u64 % 3),
            nonce: self.now.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            server_id: own.group,
            groups: near.iter().map(|one| one.group).collect(),
            database_count: 4,
            own: self.holdings(own),
            remotes: gateways
                .map(|one| (NAMES[one.cluster].into(), self.holdings(one)))
                .collect(),
            ..Facts::default()
        }
    }

    fn change<T>(&mut self, at: usize, change: impl FnOnce(&mut Catalog, &Facts) -> T) -> T {
        self.now += 1;
        let facts = self.facts(at);
        let own = &mut self.instances[at];
        let before = own.catalog.clone();
        let result = change(&mut own.catalog, &facts);
        if own.catalog != before {
            own.log
                .insert(self.now, own.catalog.changes_since(&before).into());
        }
        result
    }

    pub(super) fn run(&mut self, at: usize, command: Command) -> Result<Option<u64>, CommandError> {
        self.change(at, |catalog, facts| catalog.execute(command, facts))
    }

    /// Accepts a client's write.
    pub(super) fn write(&mut self, at: usize) {
        self.now += 1;
        let own = &mut self.instances[at];
        let origin = Origin {
            server_id: own.group,
            epoch: Epoch(1),
            incarnation: at as u64,
        };
        own.data.join(&Frontier::up_to(origin, self.now));
    }

    /// Accepts a client's `FLUSHDB`.
    pub(super) fn flush(&mut self, at: usize) {
        self.write(at);
        let own = &mut self.instances[at];
        own.flush = own.data.clone();
    }

    /// Runs the periodic work of a primary.
    pub(super) fn act(&mut self, at: usize) {
        let own = &self.instances[at];
        if !own.is_master {
            return;
        }
        let all = self.instances.iter().enumerate();
        let mut group = all.filter(|(_, one)| (one.cluster, one.group) == (own.cluster, own.group));
        let is_settled = group.all(|(index, one)| {
            let is_durable = own.log.keys().all(|time| one.durable.contains_key(time));
            is_durable && (index == at || !one.is_master) && own.data.lacks(&one.data) == 0
        });
        let (reports, is_gateway) = (is_settled || self.is_careless, own.is_gateway());
        self.change(at, |catalog, facts| {
            let promise = catalog.promise();
            let report = catalog.groups.entry(facts.server_id).or_default();
            if reports && report.promise != promise {
                report.closed_at = promise
                    .closed()
                    .map(|n| (n, facts.own[&StoredDatabase(0)].applied.clone()))
                    .collect();
                report.promise = promise;
            }
            if is_gateway {
                catalog.advance(facts);
            }
        });
    }

    /// Passes the catalog within a cluster, or summaries between gateways.
    pub(super) fn pass_catalog(&mut self, from: usize, to: usize) {
        let Ok([source, receiver]) = self.instances.get_disjoint_mut([from, to]) else {
            return;
        };
        let name = NAMES[source.cluster];
        if source.cluster == receiver.cluster {
            let count = receiver.log.len();
            receiver.log.extend(source.log.clone());
            if receiver.log.len() != count {
                receiver.read();
            }
        } else if source.is_gateway()
            && receiver.is_gateway()
            && receiver.catalog.remotes.contains_key(name)
        {
            let summaries: Vec<_> = source.catalog.summaries.values().cloned().collect();
            let received = self.change(to, |catalog, facts| {
                let mut facts = facts.clone();
                facts.remotes.remove(name);
                catalog.receive(name, &summaries, &facts)
            });
            self.refusals.extend(received.err());
        }
    }

    /// Passes database 0, which is not ordered with the catalog.
    pub(super) fn pass_data(&mut self, from: usize, to: usize) {
        let allows = |at: usize, other: usize, is_outgoing| {
            let (own, remote) = (&self.instances[at], NAMES[self.instances[other].cluster]);
            own.is_gateway()
                && own.catalog.flows(&self.facts(at)).iter().any(|flow| {
                    (flow.remote.as_str(), flow.target, flow.is_outgoing)
                        == (remote, StoredDatabase(0), is_outgoing)
                })
        };
        let is_near = self.instances[from].cluster == self.instances[to].cluster;
        if is_near || (allows(from, to, true) && allows(to, from, false)) {
            let data = self.instances[from].data.clone();
            self.instances[to].data.join(&data);
        }
    }

    /// Runs all links and masters until nothing changes.
    pub(super) fn settle(&mut self) {
        let state = |world: &Self| -> Vec<_> {
            let all = world.instances.iter();
            all.map(|one| (one.log.len(), one.durable.len(), one.data.clone()))
                .collect()
        };
        for _ in 0..50 {
            let before = state(self);
            for to in 0..before.len() {
                for from in 0..before.len() {
                    self.pass_catalog(from, to);
                    self.pass_data(from, to);
                }
                self.instances[to].sync();
                self.act(to);
            }
            if state(self) == before {
                return;
            }
        }
        panic!("the catalogs keep changing");
    }
}
