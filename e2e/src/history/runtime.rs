//! What the rounds need from a runtime, and the state of the group that it runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tandem_proto::status::{InstanceStatus, LinkState};

use super::fault::{Direction, Fault};
use crate::story::Instance;
use crate::wait::wait_until;

/// Number of replicas at the start and the end of each round.
pub(super) const REPLICAS: usize = 2;

/// How long an instance may take to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// The other end of a cut.
#[derive(Debug, Clone, Copy)]
pub enum Peer<'a> {
    /// The replica with this name.
    Replica(&'a str),
    /// All operators.
    Operator,
}

/// The way in which the operator is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// It resumes with the observations and the steps from before.
    Frozen,
    /// It starts afresh.
    Killed,
}

/// A running group of three voters that can be broken. Instances are identified by their names.
pub trait Runtime {
    /// Returns the time in which a failover usually completes. A fault that should cause none lasts this long.
    fn failover_time(&self) -> Duration;

    /// Returns the time after which a group that has not recovered fails the test.
    fn recovery_limit(&self) -> Duration;

    /// Returns the Service `-rw`, or what takes its place.
    fn service(&self) -> Instance;

    /// Returns the Sentinel ports of a group without an operator. Its clients ask those for the primary.
    fn sentinels(&self) -> Vec<SocketAddr> {
        Vec::new()
    }

    /// Returns the faults that it can play.
    fn faults(&self) -> Vec<Fault> {
        Fault::WITH_OPERATOR.to_vec()
    }

    /// Cuts the power of these machines at once, and starts them again. The one in `wiped` has lost its disk.
    fn cut_power(&mut self, _names: &[&str], _wiped: Option<&str>) -> Result<()> {
        bail!("this runtime has no machines")
    }

    /// Waits until each instance has stored that a power cut would take none of its writes.
    fn wait_for_rest(&self) -> Result<()> {
        bail!("this runtime has no machines")
    }

    /// Returns all instances. Fails unless the resource is `Ready`.
    fn ready_members(&self) -> Result<BTreeMap<String, Instance>>;

    /// Sends SIGKILL. The runtime starts the instance again.
    fn kill(&mut self, name: &str) -> Result<()>;

    /// Kills an instance, and leaves it an empty disk.
    fn wipe(&mut self, name: &str) -> Result<()>;

    /// Sends SIGSTOP.
    fn pause(&mut self, name: &str) -> Result<()>;

    /// Drops packets between the primary and its peers, but not its clients.
    fn cut(&mut self, primary: &str, peers: &[Peer], direction: Direction) -> Result<()>;

    /// Sets `spec.replicas`.
    fn scale(&mut self, replicas: usize) -> Result<()>;

    /// Asks for a switchover away from this primary.
    fn switch_over(&mut self, primary: &str) -> Result<()>;

    /// Stops an operator wherever it is, so that another one has to continue.
    fn interrupt_operator(&mut self) -> Result<()>;

    /// Takes all operators away.
    fn remove_operator(&mut self, absence: Absence) -> Result<()>;

    /// Brings them back.
    fn restore_operator(&mut self, absence: Absence) -> Result<()>;

    /// Ends all pauses and cuts.
    fn heal(&mut self) -> Result<()>;

    /// Copies the logs of the instances and the operators into a directory.
    fn save_logs(&self, directory: &Path) -> Result<()>;
}

/// A group that has recovered.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) primary: String,
    pub(super) replicas: Vec<String>,
    pub(super) instances: BTreeMap<String, Instance>,
    /// The port of the primary to which `-rw` leads, or which Sentinel names.
    pub(super) rw_port: SocketAddr,
    /// The same port of every instance.
    pub(super) rw_ports: Vec<Instance>,
    status: InstanceStatus,
}

impl Group {
    /// Waits until the group has this many replicas, and could lose any one disk again.
    pub(super) fn recovered(runtime: &dyn Runtime, replicas: usize) -> Result<Self> {
        let look = || Self::observe(runtime, replicas);
        wait_until("the group has recovered", runtime.recovery_limit(), look)
    }

    fn observe(runtime: &dyn Runtime, replica_count: usize) -> Result<Self> {
        let members = runtime.ready_members()?;
        ensure!(members.len() == 1 + replica_count, "it has {members:?}");
        let status = status_of(runtime.service())?;
        ensure!(status.writable, "-rw leads to {status:?}");
        let seats = status.leader().map(|leader| leader.voters.current.len());
        ensure!(seats.is_none_or(|it| it == members.len()), "{status:?}");
        let (mut primary, mut replicas) = (None, Vec::new());
        let mut rw_ports = Vec::new();
        for (name, instance) in &members {
            let own = status_of(*instance)?;
            let port = own
                .rw
                .as_ref()
                .map_or(instance.address().port(), |it| it.port);
            let entrance = Instance::on(instance.address().ip(), port);
            rw_ports.push(entrance);
            ensure!(votes(&status, &own), "{name} does not vote: {own:?}");
            if own.instance_id == status.instance_id {
                primary = Some((name.clone(), entrance.address()));
                continue;
            }
            let follows = match own.links.as_slice() {
                [link] => {
                    link.state == LinkState::Streaming && link.instance_id == status.instance_id
                }
                _ => false,
            };
            if !(follows && own.eligible && own.epoch == status.epoch) {
                bail!("{name} does not follow the primary: {own:?}");
            }
            replicas.push(name.clone());
        }
        let (primary, rw_port) = primary.context("-rw leads to no member")?;
        Ok(Self {
            primary,
            replicas,
            instances: members,
            rw_port,
            rw_ports,
            status,
        })
    }

    /// Sets the `replica-priority` of an instance until it restarts.
    pub(super) fn set_priority(&self, name: &str, priority: &str) -> Result<()> {
        self.instances[name].ask(&["CONFIG", "SET", "replica-priority", priority])
    }

    /// Whether `service` leads to a later primary, which may be the same instance after a restart.
    pub(super) fn has_successor(&self, service: Instance) -> bool {
        status_of(service).is_ok_and(|now| {
            now.writable
                && (now.epoch > self.status.epoch || now.incarnation != self.status.incarnation)
        })
    }
}

/// Whether an instance counts towards the majorities of a primary. In `Async` mode, all do.
fn votes(primary: &InstanceStatus, instance: &InstanceStatus) -> bool {
    primary.leader().is_none_or(|leader| {
        leader.voters.earlier.is_empty()
            && leader.in_sync.contains(&instance.instance_id)
            && instance.ballot().synced == primary.ballot().synced
    })
}

fn status_of(instance: Instance) -> Result<InstanceStatus> {
    instance.status_within(STATUS_TIMEOUT)
}
