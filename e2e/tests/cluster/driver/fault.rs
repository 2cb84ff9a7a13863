//! The faults and edits. The driver ends each one as the cluster's owner would, and never sends Tandem a command.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use kube::ResourceExt as _;
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{pod_address, wait_until};
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_proto::status::LinkState;

use super::check;
use super::load::Load;
use super::site::{self, Volumes};
use super::world::{CERTIFICATE, Kind, World};

/// Duration of a fault that the operator must sit out. It exceeds `restartHungMs` and the operator's Lease.
const OUTAGE: Duration = Duration::from_secs(25);
const CERTIFICATE_LIFE: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Crash,
    Hang,
    /// A pod restarts with another address. A quorum may have no operator meanwhile.
    NewAddress,
    Drain,
    /// A node loses its power, and returns as soon as clients are served.
    NodeReboot,
    /// The node returns only when its instances have been replaced.
    NodeLost,
    /// The same, and its object is deleted.
    NodeDeleted,
    CertificateExpires,
    TlsTurnedOn,
    OperatorCrash,
    OperatorHang,
    OperatorAbsent,
    /// The leader, and perhaps the standby, cannot reach the instances.
    OperatorBlind,
    ApiStopped,
    /// The API server accepts requests, and does not answer them.
    ApiHung,
    /// All instances of a group, or of one side of a duplication, stay away for longer than every bound.
    SiteLost,
    /// The same, and they return with empty volumes.
    SiteWiped,
}

impl Fault {
    pub(super) const ALL: [Self; 17] = [
        Self::Crash,
        Self::Hang,
        Self::NewAddress,
        Self::Drain,
        Self::NodeReboot,
        Self::NodeLost,
        Self::NodeDeleted,
        Self::CertificateExpires,
        Self::TlsTurnedOn,
        Self::OperatorCrash,
        Self::OperatorHang,
        Self::OperatorAbsent,
        Self::OperatorBlind,
        Self::ApiStopped,
        Self::ApiHung,
        Self::SiteLost,
        Self::SiteWiped,
    ];

    /// Returns the faults that suit a resource. Those of a site come last, because they shorten a bound for good.
    pub(super) fn shuffled(kind: Kind, random: &mut Rng) -> Vec<Self> {
        let mut all = Self::ALL.to_vec();
        all.retain(|it| kind.has_sites() || !it.is_of_site());
        random.shuffle(&mut all);
        all.sort_by_key(|it| it.is_of_site());
        if Self::needs_tls(&all) == Some(true) {
            all.retain(|it| *it != Self::TlsTurnedOn);
        }
        all
    }

    /// Returns whether the resource must begin with TLS or without it, or `None` if both suit these faults.
    pub(super) fn needs_tls(faults: &[Self]) -> Option<bool> {
        faults.iter().find_map(|it| match it {
            Self::CertificateExpires => Some(true),
            Self::TlsTurnedOn => Some(false),
            _ => None,
        })
    }

    pub(super) fn is_of_site(self) -> bool {
        matches!(self, Self::SiteLost | Self::SiteWiped)
    }

    /// Whether it affects only the operator or the API server, and must therefore cost clients nothing.
    pub(super) fn is_of_control_plane(self) -> bool {
        matches!(
            self,
            Self::OperatorCrash
                | Self::OperatorHang
                | Self::OperatorAbsent
                | Self::OperatorBlind
                | Self::ApiStopped
                | Self::ApiHung
        )
    }

    /// Injects the fault and ends it. Afterwards, all nodes and operators run again.
    pub(super) fn play(self, world: &mut World, load: &mut Load, random: &mut Rng) -> Result<()> {
        let stage = world.stage;
        let operator = world.operator;
        let leader = operator.wait_until_led()?;
        match self {
            Self::Crash => stage.kill(&Victim::draw(world, random)?.pod)?,
            Self::Hang => {
                stage.hang(&Victim::draw(world, random)?.pod)?;
                check::is_reported(world)?;
                load.wait_for_more()?;
                if random.bool() {
                    world.evidence.note("  it hangs until it is restarted");
                    check::heals(world, false)?;
                }
            }
            Self::NewAddress => change_address(world, random)?,
            Self::Drain => {
                let node = Victim::draw(world, random)?.node;
                stage.drain(&node)?;
                load.wait_for_more()?;
                stage.cordon(&node, false)?;
            }
            Self::NodeReboot | Self::NodeLost | Self::NodeDeleted => {
                let node = Victim::draw(world, random)?.node;
                stage.kill_node(&node)?;
                if self == Self::NodeDeleted {
                    stage.delete_node(&node)?;
                }
                check::is_reported(world)?;
                load.wait_for_more()?;
                if self != Self::NodeReboot {
                    check::heals_without(world, &node)?;
                }
                stage.start_node(&node)?;
                stage.wait_for_node(&node)?;
            }
            Self::CertificateExpires => expire_certificate(world, load)?,
            Self::TlsTurnedOn => turn_tls_on(world, load)?,
            Self::OperatorCrash => operator.kill(&leader)?,
            Self::OperatorHang => operator.hang(&leader)?,
            Self::OperatorAbsent => operator.scale(0)?,
            Self::OperatorBlind => blind(world, &leader, random)?,
            Self::ApiStopped => stage.stop_apiserver()?,
            Self::ApiHung => stage.pause_etcd()?,
            Self::SiteLost => site::lose(world, load, Volumes::Kept, random)?,
            Self::SiteWiped => site::lose(world, load, Volumes::Emptied, random)?,
        }
        if self.is_of_control_plane() {
            sleep(OUTAGE);
        }
        world.evidence.note("  the fault ends");
        world.end_faults()?;
        if matches!(self, Self::ApiStopped | Self::ApiHung) {
            world.wait_for_routes()?;
        }
        Ok(())
    }
}

/// The instance that a fault hits.
struct Victim {
    pod: String,
    node: String,
}

impl Victim {
    /// Draws a primary in three of four cases.
    fn draw(world: &World, random: &mut Rng) -> Result<Self> {
        let status = random.choice(world.statuses()?).context("no status")?;
        let is_primary = random.u8(..4) > 0;
        let members = status
            .members
            .iter()
            .filter(|it| status.is_master(&it.name) == is_primary);
        let member = random
            .choice(members.collect::<Vec<_>>())
            .context("no instance")?;
        let pod = member.name.clone();
        let node = member.node.clone().context("no node")?;
        world
            .evidence
            .note(format_args!("  victim: {pod} ({}) on {node}", member.role));
        Ok(Self { pod, node })
    }
}

fn change_address(world: &World, random: &mut Rng) -> Result<()> {
    let pod = Victim::draw(world, random)?.pod;
    let copies = world.copies()?;
    let statuses = world.statuses()?;
    let mut groups = statuses.iter().flat_map(|it| &it.groups);
    if groups.all(|it| it.elections == "Automatic") && random.bool() {
        world.evidence.note("  without an operator");
        world.operator.scale(0)?;
    }
    let before = world.client_of_pod(&world.stage.get(&pod)?)?;
    world.stage.kill_sandbox(&pod)?;
    wait_until("it rejoins with another address", HEAL_LIMIT, || {
        let now = world.client_of_pod(&world.stage.get(&pod)?)?;
        ensure!(now != before, "it has the same address");
        let status = now.status()?;
        let follows = status
            .links
            .iter()
            .any(|it| it.state == LinkState::Streaming);
        ensure!(follows || status.writable, "{status:?}");
        Ok(())
    })?;
    wait_until("clients are served", HEAL_LIMIT, || {
        check::accepts_writes(&copies)
    })
}

fn blind(world: &World, leader: &str, random: &mut Rng) -> Result<()> {
    let mut operators = world.operator.pods()?;
    if random.bool() {
        operators.retain(|it| it.name_any() == leader);
    }
    for operator in &operators {
        world
            .evidence
            .note(format_args!("  victim: {}", operator.name_any()));
        for pod in world.pods()? {
            world
                .stage
                .cut_addresses(pod_address(operator)?, pod_address(&pod)?)?;
        }
    }
    Ok(())
}

/// Renews the certificate too late. The status must name the cause, and the connected clients must still be served.
fn expire_certificate(world: &World, load: &Load) -> Result<()> {
    let before = check::layout(world)?;
    let copies = world.copies()?;
    let secret = world
        .authority
        .secret_valid_for(CERTIFICATE, CERTIFICATE_LIFE)?;
    world.stage.apply(&secret.to_string())?;
    let limit = CERTIFICATE_LIFE + REPORT_LIMIT;
    check::reports(world, "CertificateHealthy", "Expired", limit)?;
    wait_until("new clients reject the certificate", HEAL_LIMIT, || {
        ensure!(check::accepts_writes(&copies).is_err(), "they are served");
        Ok(())
    })?;
    check::reports(world, "Ready", "CertificateExpired", REPORT_LIMIT)?;
    sleep(OUTAGE);
    load.wait_for_more()?;
    world.renew_certificate()?;
    check::heals(world, false)?;
    check::is_undisturbed(world, &before)
}

/// Follows the manual, with both kinds of client between its two edits.
fn turn_tls_on(world: &mut World, load: &mut Load) -> Result<()> {
    world.enable_tls(true)?;
    world.apply()?;
    check::encrypts(world, "PlaintextAllowed")?;
    world.encrypt_clients()?;
    load.start(world)?;
    load.stop(world)?;

    load.start(world)?;
    world.enable_tls(false)?;
    world.apply()?;
    check::encrypts(world, "Required")
}
