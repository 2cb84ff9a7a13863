//! Builds the input of a plan from a few lines of YAML.
//!
//! ```yaml
//! spec: {replicasPerMaster: 1}
//! claims: {a: {epoch: 1, instance: dm-a-0}}
//! services: {dm-rw: [dm-a-0]}
//! instances:
//!   dm-a-0: {exited: 5, role: double_master, epoch: 1, holds: {1: 100, 2: 40}}
//!   dm-a-1: {role: replica, epoch: 1, follows: dm-a-0, holds: {1: 99, 2: 40}}
//! ```

use std::collections::BTreeMap;

use serde::Deserialize;
use tandem_api::double_master::ServerIds;
use tandem_api::{
    DoubleMaster, DoubleMasterSpec, GroupName, HubCluster, HubClusterSpec, InstanceName,
    ServiceName, SingleMaster, SingleMasterSpec,
};
use tandem_plan::claim::FailedPromotion;
use tandem_plan::electorate::Electorate;
use tandem_plan::fleet::FleetPlan;
use tandem_plan::placement::{FreeNode, Room};
use tandem_plan::stalls::Allowance;
use tandem_plan::{
    Address, Answer, Attempt, Claim, InstanceObservation, Kind, Observed, Obstacle, Placement,
    Process, Request, Step, StepKey, VolumeIdentity,
};
use tandem_proto::status::audit::AuditStatus;
use tandem_proto::status::quorum::{LeaderStatus, QuorumStatus, Term, Voters};
use tandem_proto::status::{
    ArchiveStatus, DatabaseStatus, InstanceStatus, LinkKind, LinkState, LinkStatus,
    ReservationStatus, Role, Route, RwStatus, VvRow,
};
use tandem_proto::status::{ReceiverStatus, VolumeStatus};
use tandem_proto::{Epoch, InstanceId, ServerId, StoredDatabase};

const NOW_MS: u64 = 1_000_000_000;
const RUNNING_MS: u64 = 60_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fixture<S> {
    /// Whether the resource is a shard.
    #[serde(default)]
    shard: bool,
    spec: Option<S>,
    #[serde(default)]
    claims: BTreeMap<GroupName, ClaimFixture>,
    #[serde(default)]
    services: BTreeMap<ServiceName, Vec<InstanceName>>,
    #[serde(default)]
    attempts: BTreeMap<String, Attempt>,
    #[serde(default)]
    instances: BTreeMap<InstanceName, InstanceFixture>,
    #[serde(default)]
    requests: Vec<Request>,
    #[serde(default)]
    retained: BTreeMap<InstanceName, VolumeIdentity>,
    #[serde(default)]
    since_routed_ms: BTreeMap<InstanceName, u64>,
    #[serde(default)]
    since_slot_routed_ms: BTreeMap<InstanceName, u64>,
    #[serde(default)]
    obstacles: Vec<Obstacle>,
    /// Nodes with room for slot `a`, each with its zone.
    #[serde(default)]
    free: BTreeMap<String, Option<String>>,
    /// The conditions that were published last.
    #[serde(default)]
    conditions: Vec<tandem_api::Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClaimFixture {
    epoch: Epoch,
    instance: InstanceName,
    #[serde(default = "minute")]
    age: u64,
    #[serde(default)]
    by_silence: bool,
    from: Option<InstanceName>,
    #[serde(default)]
    passed: Vec<FailedPromotion>,
    /// The instances that vote with their first data directory, in quorum mode.
    voters: Option<Vec<InstanceName>>,
}

fn electorate(voters: &[InstanceName]) -> Electorate {
    let seats = voters
        .iter()
        .map(|name| (name.clone(), name.as_str().into()));
    Electorate {
        version: 1,
        seats: seats.collect(),
        ..Electorate::default()
    }
}

fn minute() -> u64 {
    RUNNING_MS
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is one word of a fixture"
)]
struct InstanceFixture {
    /// Milliseconds since its process ended.
    exited: Option<u64>,
    quick_exits: u32,
    absent: bool,
    /// Milliseconds since its process started.
    running: u64,
    /// Whether it has never answered.
    never_answered: bool,
    /// Milliseconds since its last answer.
    age: u64,
    missed: u32,
    /// Whether its log stood still before its last answer.
    idle: bool,
    /// Whether it refuses the operator's connections.
    refusing: bool,
    /// Whether it was running before the operator started.
    predates_operator: bool,
    busy: Option<String>,
    placement: Placement,
    settings: Option<BTreeMap<String, String>>,
    /// Whether the state of its process is unknown.
    unknown: bool,
    role: Role,
    epoch: Epoch,
    holds: BTreeMap<ServerId, u64>,
    follows: Option<InstanceName>,
    peer: Option<InstanceName>,
    /// The peers of a hub.
    peers: Vec<InstanceName>,
    /// Id of its data set.
    data_set: String,
    /// State of its link.
    link: LinkState,
    /// Milliseconds since its last contact over that link.
    contact: u64,
    /// Whether the source of that link refuses its connections.
    source_gone: bool,
    not_eligible: Option<String>,
    priority: u32,
    read_only: bool,
    poisoned: bool,
    damage: Option<String>,
    compaction_stall: Option<String>,
    /// Free and total bytes of its volume.
    volume: Option<(u64, u64)>,
    /// Whether it is one of the three voters of a `SingleMaster`.
    votes: bool,
    /// A replica for which its records have been waiting, and for how long.
    stalled: Option<(InstanceId, u64)>,
    /// The audit of that replica.
    audit: Option<AuditStatus>,
    volume_full: bool,
    /// Id of its data directory, if that was replaced.
    directory: Option<InstanceId>,
    /// Milliseconds since the last client that wrote was disconnected.
    clients_gone: Option<u64>,
    drained: Option<u64>,
    unsynced: u64,
    members: Vec<ServerId>,
    siblings: Vec<InstanceId>,
    neighbours: Option<BTreeMap<InstanceId, Address>>,
    link_host: String,
    reservations: Vec<ReservationStatus>,
    rw: Option<RwStatus>,
    archive: Option<ArchiveStatus>,
}

impl Default for InstanceFixture {
    fn default() -> Self {
        Self {
            exited: None,
            quick_exits: 0,
            absent: false,
            running: RUNNING_MS,
            never_answered: false,
            age: 20,
            missed: 0,
            idle: false,
            refusing: false,
            predates_operator: false,
            busy: None,
            placement: Placement::default(),
            settings: None,
            unknown: false,
            role: Role::Waiting,
            epoch: Epoch::NONE,
            holds: BTreeMap::new(),
            follows: None,
            peer: None,
            peers: Vec::new(),
            data_set: "c".into(),
            link: LinkState::Streaming,
            contact: 30,
            source_gone: false,
            not_eligible: None,
            priority: 100,
            read_only: false,
            poisoned: false,
            damage: None,
            compaction_stall: None,
            volume: None,
            votes: false,
            stalled: None,
            audit: None,
            volume_full: false,
            directory: None,
            clients_gone: None,
            drained: None,
            unsynced: 0,
            members: vec![ServerId(1), ServerId(2)],
            siblings: Vec::new(),
            neighbours: None,
            link_host: "h".into(),
            reservations: Vec::new(),
            rw: None,
            archive: None,
        }
    }
}

/// Returns the plan for a fixture of a `DoubleMaster`.
pub(crate) fn plan_of(yaml: &str) -> FleetPlan {
    edited_pair_plan_of(yaml, |_| ())
}

/// Returns the plan for a fixture of a `DoubleMaster`, after `edit` has changed the observations.
pub(crate) fn edited_pair_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<DoubleMasterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take();
    let mut spec = spec.unwrap_or_else(|| serde_json::from_str("{}").expect("defaults"));
    spec.server_ids.get_or_insert(ServerIds { a: 1, b: 2 });
    plan_for(&DoubleMaster::new("dm", spec), fixture, edit)
}

/// Returns the plan for a fixture of a `HubCluster`, as text.
pub(crate) fn hub_text_of(yaml: &str) -> String {
    hub_plan_of(yaml, |_| ()).to_string()
}

/// Returns the plan for a fixture of a `HubCluster`, after `edit` has changed the observations.
pub(crate) fn hub_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<HubClusterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take().expect("members");
    plan_for(&HubCluster::new("shop", spec), fixture, edit)
}

/// Returns the plan for a fixture of a `SingleMaster`.
pub(crate) fn single_plan_of(yaml: &str) -> FleetPlan {
    edited_plan_of(yaml, |_| ())
}

/// Returns the plan for a fixture of a `SingleMaster`, after `edit` has changed the observations.
pub(crate) fn edited_plan_of(yaml: &str, edit: impl FnOnce(&mut Observed)) -> FleetPlan {
    let mut fixture: Fixture<SingleMasterSpec> = serde_saphyr::from_str(yaml).expect("a fixture");
    let spec = fixture.spec.take().expect("a specification");
    plan_for(&SingleMaster::new("sm", spec), fixture, edit)
}

fn plan_for<K: Kind, S>(
    object: &K,
    fixture: Fixture<S>,
    edit: impl FnOnce(&mut Observed),
) -> FleetPlan {
    let mut valid = object.validate().expect("a valid specification");
    if fixture.shard {
        valid.config.insert("cluster-enabled".into(), "yes".into());
    }
    let drawn = valid
        .groups
        .iter_mut()
        .filter(|group| group.is_id_generated);
    for group in drawn {
        (group.server_id, group.is_id_generated) = (server_id(group.name.as_str()), false);
    }
    let free = fixture.free.into_iter();
    let free = free.map(|(name, zone)| FreeNode { name, zone });
    let mut observed = Observed {
        instances: fixture
            .instances
            .into_iter()
            .map(|(name, fixture)| {
                let seen = observation(&name, fixture);
                (name, seen)
            })
            .collect(),
        claims: fixture
            .claims
            .into_iter()
            .map(|(group, claim)| {
                let at_ms = NOW_MS - claim.age;
                (
                    group,
                    Claim {
                        epoch: claim.epoch,
                        instance: claim.instance,
                        at_ms,
                        by_silence: claim.by_silence,
                        from: claim.from,
                        passed: claim.passed,
                        electorate: claim.voters.as_deref().map(electorate),
                    },
                )
            })
            .collect(),
        services: fixture.services,
        room: [(GroupName::a(), Room::Nodes(free.collect()))].into(),
        shard_groups: Vec::new(),
        is_filled_remotely: false,
        attempts: fixture
            .attempts
            .into_iter()
            .map(|(step, attempt)| (key(&step), attempt))
            .collect(),
        requests: fixture.requests,
        retained: fixture.retained,
        unmerged: Vec::new(),
        since_routed_ms: fixture.since_routed_ms,
        since_slot_routed_ms: fixture.since_slot_routed_ms,
        obstacles: fixture.obstacles,
    };
    edit(&mut observed);
    let plan = K::plan(&valid, &observed, &fixture.conditions, NOW_MS);
    assert_eq!(plan.violations(&observed), Vec::<String>::new(), "{plan}");
    plan
}

/// Parses the text of a step, and returns its key.
fn key(text: &str) -> StepKey {
    let name = |word: &str| InstanceName::parse(word).expect("an instance");
    let number = |word: &str| word.parse().expect("an epoch");
    let words: Vec<&str> = text.split(' ').collect();
    let step = match words.as_slice() {
        ["promote", instance, "epoch", epoch, sources @ ..] => Some(Step::Promote {
            instance: name(instance),
            epoch: number(epoch),
            collect_from: sources.iter().skip(2).map(|word| name(word)).collect(),
            quorum: None,
        }),
        ["withdraw", instance, "epoch", epoch] => Some(Step::Withdraw {
            instance: name(instance),
            epoch: number(epoch),
        }),
        ["follow", instance, "->", primary, "epoch", epoch] => Some(Step::Follow {
            instance: name(instance),
            epoch: number(epoch),
            primary: name(primary),
        }),
        ["restart", instance] => Some(Step::Restart {
            instance: name(instance),
            reason: String::new(),
        }),
        ["hand", "over", "-rw:", instance] => Some(Step::TakeRw {
            instance: name(instance),
            route: Route::default(),
            from: Vec::new(),
            voters: Vec::new(),
            is_planned: true,
        }),
        _ => None,
    };
    let step = step.expect("a step");
    assert_eq!(step.to_string(), text);
    step.key()
}

/// Returns the plan for a fixture of a `DoubleMaster`, as text.
pub(crate) fn text_of(yaml: &str) -> String {
    plan_of(yaml).to_string()
}

fn address(name: &InstanceName) -> Address {
    Address {
        host: "h".into(),
        port: 7001 + 10 * server_id(name.group()).0 as u16 + u16::from(name.ordinal()),
    }
}

fn server_id(group: &str) -> ServerId {
    ServerId(match group {
        "b" => 2,
        "hub" => 3,
        "c" => 4,
        _ => 1,
    })
}

fn observation(name: &InstanceName, fixture: InstanceFixture) -> InstanceObservation {
    let process = match fixture.exited {
        _ if fixture.absent => Process::Absent,
        _ if fixture.unknown => Process::Unknown,
        Some(age_ms) => Process::Exited {
            age_ms,
            quick_exits: fixture.quick_exits,
            how: "killed (signal 9)".into(),
        },
        None => Process::Running {
            age_ms: fixture.running,
        },
    };
    let has_answer = !fixture.never_answered && !fixture.absent;
    let age_ms = fixture.exited.unwrap_or(0) + fixture.age;
    InstanceObservation {
        process,
        address: address(name),
        silent_ms: if fixture.never_answered {
            fixture.running
        } else {
            age_ms
        },
        missed_probes: fixture.missed,
        probe_error: None,
        is_idle: fixture.idle,
        allowance: Allowance {
            is_refusing: fixture.refusing,
            ..Allowance::default()
        },
        unsynced_ms: fixture.unsynced,
        full_ms: u64::from(fixture.volume_full) * fixture.running,
        predates_operator: fixture.predates_operator,
        busy: fixture.busy.as_deref().map(key),
        placement: fixture.placement.clone(),
        settings: fixture.settings.clone(),
        answer: has_answer.then(|| Answer {
            status: status(name, fixture),
            age_ms,
        }),
    }
}

fn row((server_id, high): (&ServerId, &u64)) -> VvRow {
    VvRow {
        server_id: *server_id,
        epoch: Epoch::FIRST,
        incarnation: "0000000000000001".into(),
        high: *high,
        holes: Vec::new(),
    }
}

fn status(name: &InstanceName, fixture: InstanceFixture) -> InstanceStatus {
    let link = |kind, source: &InstanceName| LinkStatus {
        kind,
        host: fixture.link_host.clone(),
        port: address(source).port,
        server_id: ServerId::NONE,
        instance_id: source.as_str().into(),
        state: fixture.link,
        reason: String::new(),
        last_contact_ms: Some(fixture.contact),
        is_source_gone: fixture.source_gone,
        lag_records: 0,
        lag_ms: 0,
        full_resyncs: 0,
        partial_resyncs: 0,
        transfer: None,
    };
    let peers = fixture.peer.iter().chain(&fixture.peers);
    let peers = peers.map(|source| link(LinkKind::Peer, source));
    let followed = fixture.follows.iter().map(|it| link(LinkKind::Replica, it));
    let links = followed.chain(peers).collect();
    let version_vector = fixture.holds.iter().map(row).collect();
    let receiver = fixture.stalled.map(|it| receiver(it, fixture.audit));
    InstanceStatus {
        format: 1,
        instance_id: fixture.directory.unwrap_or_else(|| name.as_str().into()),
        cluster_id: fixture.data_set,
        cluster: None,
        rw: fixture.rw,
        server_id: server_id(name.group()),
        epoch: fixture.epoch,
        incarnation: None,
        role: fixture.role,
        writable: fixture.role.is_primary()
            && !fixture.read_only
            && !fixture.poisoned
            && !fixture.volume_full,
        not_writable_reason: fixture
            .volume_full
            .then(|| "no space left for the log".into()),
        eligible: fixture.not_eligible.is_none() && fixture.damage.is_none(),
        not_eligible_reason: fixture.not_eligible,
        priority: fixture.priority,
        now_ms: NOW_MS,
        uptime_ms: fixture.running,
        pid: 1,
        databases: vec![DatabaseStatus {
            database: StoredDatabase(0),
            selected_as: None,
            version_vector,
            segment: 0,
            offset: 0,
            keys: 0,
        }],
        links,
        receivers: Vec::from_iter(receiver),
        reservations: fixture.reservations,
        members: fixture.members,
        last_sync_age_ms: 0,
        poisoned: fixture.poisoned,
        damage: fixture.damage,
        compaction_stall: fixture.compaction_stall,
        volume: fixture
            .volume
            .map(|(free_bytes, total_bytes)| VolumeStatus {
                free_bytes,
                total_bytes,
            }),
        volume_full: fixture.volume_full,
        clock_skew_ms: 0,
        memory_bytes: 0,
        disk_bytes: 0,
        clients_gone_ms: fixture.clients_gone,
        drained_ms: fixture.drained,
        siblings: fixture.siblings,
        neighbours: fixture.neighbours,
        hub: name.group() == "hub",
        contacts: Box::default(),
        conflicts: None,
        sites: None,
        can_vote: true,
        can_elect: false,
        expects_late_writes: None,
        writes_set_aside_ms: None,
        quorum: fixture.votes.then(|| quorum(fixture.role, fixture.epoch)),
        archive: fixture.archive,
    }
}

fn quorum(role: Role, epoch: Epoch) -> QuorumStatus {
    let (term, ids) = (
        Term { epoch, round: 0 },
        ["sm-a-0", "sm-a-1", "sm-a-2"].map(InstanceId::from),
    );
    let leader = LeaderStatus {
        voters: Voters {
            version: 1,
            current: ids.to_vec(),
            earlier: Vec::new(),
        },
        in_sync: ids.into(),
        ..LeaderStatus::default()
    };
    QuorumStatus {
        promised: term,
        synced: term,
        leader: role.is_primary().then_some(leader),
        ..QuorumStatus::default()
    }
}

fn receiver(
    (instance_id, stalled_ms): (InstanceId, u64),
    audit: Option<AuditStatus>,
) -> ReceiverStatus {
    ReceiverStatus {
        kind: LinkKind::Replica,
        host: String::new(),
        port: 0,
        server_id: ServerId(1),
        instance_id,
        state: LinkState::Streaming,
        lag_bytes: 1,
        lag_records: 1,
        last_ack_ms: 0,
        last_durable_ms: stalled_ms,
        audit,
        echoes: 0,
        stalled_ms,
    }
}

/// An instance that has just answered.
pub(crate) fn answering(name: &InstanceName) -> InstanceObservation {
    observation(name, InstanceFixture::default())
}
