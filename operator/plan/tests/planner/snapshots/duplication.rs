//! Commands for the gateway, over several plans.

#![expect(clippy::unwrap_used, reason = "helpers of a test fail the test")]

use serde_json::{from_value, json};
use tandem_api::duplication::{Database, Share, Source, State};
use tandem_api::{DoubleMaster, Duplication, HubCluster, InstanceName};
use tandem_plan::duplication::{
    Declared, DuplicationPlan, Ingress, Invitation, Planner, SharedKey,
};
use tandem_plan::fleet::Fleet;
use tandem_plan::{Kind as _, Observed, Request, RequestKind};
use tandem_proto::previous::True;
use tandem_proto::status::duplication::{
    ClusterStatus, DefinitionKind, DuplicationStatus, Phase, RemoteStatus, Terms,
};
use tandem_proto::status::quorum::ElectionMode;
use tandem_proto::{Refusal, ServerId, StoredDatabase};

use super::fixture::answering;

const NOTHING: [&str; 0] = [];
const REMOVAL: [&str; 1] = ["REMOVE 0 7"];

struct World {
    fleet: Fleet,
    declared: Declared,
    masters: Vec<&'static str>,
    cluster: Option<ClusterStatus>,
    requests: Vec<Request>,
    planner: Planner,
    last: DuplicationPlan,
    now_ms: u64,
}

impl World {
    /// The pair `bj`, whose only database streams to and from `tj`.
    fn streaming() -> Self {
        let pair = DoubleMaster::new(
            "dm",
            from_value(json!({"config": {"databases": "1"}})).unwrap(),
        );
        let spec = json!({
            "source": {"kind": "DoubleMaster", "name": "dm"},
            "remote": {"name": "tj", "secretName": "s", "dial": "In"},
        });
        let key = SharedKey::new([0; 32]);
        let remote = RemoteStatus {
            name: "tj".into(),
            key_ids: vec![key.id()],
            is_connected: true,
            ..RemoteStatus::default()
        };
        let terms = Terms {
            remote: "tj".into(),
            ..Terms::default()
        };
        let duplication = DuplicationStatus {
            id: 7,
            terms,
            phase: Phase::Log,
            ..DuplicationStatus::default()
        };
        let invitation = Invitation {
            cluster: "bj".into(),
            keys: vec![key],
            addresses: Vec::new(),
        };
        let mut world = Self {
            fleet: pair.validate().unwrap(),
            declared: Declared {
                objects: vec![Duplication::new("d", from_value(spec).unwrap())],
                is_complete: true,
                invitations: [("s".into(), Ok(invitation))].into(),
            },
            masters: vec!["dm-a-0", "dm-b-0"],
            cluster: Some(ClusterStatus {
                name: "bj".into(),
                gateway: ServerId(1),
                remotes: vec![remote],
                duplications: vec![duplication],
                accepts_initial_writer: True,
            }),
            requests: Vec::new(),
            planner: Planner::default(),
            last: DuplicationPlan::default(),
            now_ms: 0,
        };
        assert_eq!(world.after(0), NOTHING);
        assert_eq!(world.reason("Ready"), "Streaming");
        world
    }

    /// The first shard of the cluster `dm`, whose two partitions are to be shared with `tj`.
    fn sharded() -> Self {
        let mut world = Self::streaming();
        let config = [("cluster-enabled", "yes"), ("databases", "2")];
        world.fleet.config = config.map(|(key, value)| (key.into(), value.into())).into();
        world.object().spec.source = Source::sharded("dm");
        world
    }

    fn message(&self) -> &str {
        let ready = self.last.reports[0].status.condition("Ready");
        &ready.unwrap().message
    }

    /// A hub whose external member `tj` was removed from the specification.
    fn leaving() -> Self {
        let mut world = Self::streaming();
        let spec = from_value(json!({"members": [{"name": "a"}, {"name": "b"}]})).unwrap();
        world.fleet = HubCluster::new("dm", spec).validate().unwrap();
        world.masters.push("dm-hub-0");
        world.cluster().gateway = ServerId(3);
        world.declared.objects.clear();
        world.database().incoming = 100;
        assert_eq!(world.after(0), NOTHING);
        world
    }

    /// A pair whose Duplication was deleted while `tj` lacks records.
    fn deleted() -> Self {
        let mut world = Self::streaming();
        world.declared.objects.clear();
        (world.database().pending, world.database().lag_ms) = (100, 3_600_000);
        assert_eq!(world.after(0), NOTHING);
        world
    }

    fn remote_reason(&self) -> &str {
        &self.last.summary.as_ref().unwrap().remotes[0].reason
    }

    /// Plans after some seconds, and returns the commands.
    fn after(&mut self, seconds: u64) -> Vec<String> {
        self.now_ms += seconds * 1000;
        let mut observed = Observed {
            requests: self.requests.clone(),
            ..Observed::default()
        };
        for name in &self.masters {
            let name = InstanceName::parse(name).unwrap();
            let mut seen = answering(&name);
            seen.answer.as_mut().unwrap().status.cluster = self.cluster.clone().map(Box::new);
            observed.instances.insert(name, seen);
        }
        let masters: Vec<_> = observed.instances.keys().collect();
        self.last = self.planner.plan(
            &self.fleet,
            &self.declared,
            &masters,
            &observed,
            self.now_ms,
        );
        for (object, report) in self.declared.objects.iter_mut().zip(&self.last.reports) {
            object.status = Some(report.status.clone());
        }
        self.last
            .steps
            .iter()
            .map(|step| step.arguments().join(" "))
            .collect()
    }

    fn answer(&mut self, answer: Result<(), &str>) {
        let steps = self.last.steps.iter().cloned();
        self.planner.record(
            steps
                .map(|step| (step, answer.map_err(Refusal::parse)))
                .collect(),
        );
    }

    fn reason(&self, condition: &str) -> &str {
        &self.last.reports[0]
            .status
            .condition(condition)
            .unwrap()
            .reason
    }

    fn object(&mut self) -> &mut Duplication {
        &mut self.declared.objects[0]
    }

    fn cluster(&mut self) -> &mut ClusterStatus {
        self.cluster.get_or_insert_default()
    }

    fn database(&mut self) -> &mut DuplicationStatus {
        &mut self.cluster().duplications[0]
    }
}

#[test]
fn the_cluster_is_named_first_and_a_refusal_shows_in_the_status() {
    let mut world = World::streaming();
    world.object().spec.state = State::Paused;
    assert_eq!(world.after(1), ["PAUSE 0 7"]);
    world.cluster = None;
    world.object().spec.keep.max_bytes = Some("1Ki".into());
    assert_eq!(world.after(1), ["CLUSTER bj"]);
    world.cluster().name = "bj".into();
    world.cluster().gateway = ServerId(1);
    let remote = format!("REMOTE tj KEY {}", "0".repeat(64));
    let add = "ADD 0 tj TARGET 0 DIRECTION both KEEPBYTES 1024 KEEPSECONDS 0 FREEZED";
    assert_eq!(world.after(1), [&remote, add]);
    assert!(!format!("{:?}", world.last).contains(&"0".repeat(64)));
    world.answer(Err("no"));
    assert_eq!(world.after(1), [&remote, add]);
    assert_eq!(world.reason("Ready"), "Refused");
}

#[test]
fn the_lag_is_that_of_the_cluster_that_is_further_behind() {
    let mut world = World::streaming();
    for (incoming_ms, seconds) in [(2_000, 0), (18_000, 18)] {
        world.database().incoming_lag_ms = Some(incoming_ms);
        world.after(1);
        assert_eq!(world.last.reports[0].status.lag_seconds, seconds);
    }
}

#[test]
fn a_new_database_is_added_with_its_writer() {
    let add = "ADD 0 tj TARGET 0 DIRECTION both KEEPBYTES 0 KEEPSECONDS 0";
    let mut world = World::streaming();
    world.object().spec.writer = "tj".into();
    world.cluster().duplications.clear();
    assert_eq!(world.after(1), [format!("{add} WRITER tj")]);
}

#[test]
fn sharing_reaches_the_gateway_and_differences_show_in_the_status() {
    let mut world = World::streaming();
    assert_eq!(world.reason("DefinitionsDiffer"), "NotCompared");
    world.cluster().remotes[0].differing = Some([DefinitionKind::Users].into());
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.reason("DefinitionsDiffer"), "NotShared");
    world.object().spec.share = vec![Share::Functions, Share::Users];
    assert_eq!(world.after(1), ["SHARE tj users functions"]);
    world.cluster().remotes[0].shares = DefinitionKind::ALL.into();
    world.cluster().remotes[0].differing = Some([].into());
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.reason("DefinitionsDiffer"), "Equal");
    world.object().spec.share.clear();
    assert_eq!(world.after(1), ["SHARE tj"]);
    let observed_at = &world.last.reports[0].status.observed_at;
    assert_eq!(observed_at, "1970-01-01T00:00:04.000Z");
}

#[test]
fn a_changed_fail_mode_reaches_the_gateway() {
    let mut world = World::streaming();
    world.object().spec.fail_mode = tandem_api::duplication::FailMode::Skip;
    let add = "ADD 0 tj TARGET 0 DIRECTION both KEEPBYTES 0 KEEPSECONDS 0 FAILMODE skip";
    assert_eq!(world.after(1), [add]);
}

#[test]
fn only_a_deleted_object_removes_a_duplication() {
    let harmless: [fn(&mut World); 6] = [
        |world| world.declared = Declared::default(),
        |world| world.declared.invitations.clear(),
        |world| world.declared.invitations = [("s".into(), Err("forbidden".into()))].into(),
        |world| world.object().spec.remote.name = "TJ".into(),
        |world| {
            world.object().spec.databases =
                from_value(json!([{"source": 9, "target": 0}])).unwrap();
        },
        |world| (world.fleet.pause, world.declared.objects) = (true, Vec::new()),
    ];
    for (case, change) in harmless.iter().enumerate() {
        let mut world = World::streaming();
        change(&mut world);
        assert_eq!([world.after(1), world.after(60)], [NOTHING; 2], "{case}");
        assert_ne!(world.last.ingress, Ingress::Closed, "{case}");
    }
    let mut world = World::streaming();
    world.declared.objects.clear();
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.after(2), REMOVAL);
}

#[test]
fn a_change_of_the_writer_is_requested_until_it_is_accepted_and_never_again() {
    let mut world = World::streaming();
    world.object().spec.writer = "bj".into();
    assert_eq!(world.after(1), ["WRITER 0 bj"]);
    world.answer(Err("a replica is missing"));
    assert_eq!(world.after(1), ["WRITER 0 bj"]);
    assert_eq!(world.reason("SwitchingOver"), "Pending");
    world.answer(Ok(()));
    // The other cluster made a change at the same time, and won.
    world.database().writer.cluster = Some("tj".into());
    assert_eq!(world.after(1), NOTHING);
    world.planner = Planner::default();
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.reason("WriterMoved"), "ChangedElsewhere");

    world.object().spec.force = true;
    assert_eq!(world.after(1), ["WRITER 0 bj FORCE"]);
    world.answer(Ok(()));
    assert_eq!([world.after(1), world.after(1)], [NOTHING; 2]);
    // An object from a backup has no status.
    world.object().status = None;
    assert_eq!([world.after(1), world.after(1)], [NOTHING; 2]);
}

#[test]
fn force_reaches_a_cluster_that_still_considers_itself_the_writer() {
    let mut world = World::streaming();
    world.database().writer.cluster = Some("bj".into());
    world.object().spec.writer = "bj".into();
    assert_eq!(world.after(1), NOTHING);
    world.object().spec.force = true;
    assert_eq!(world.after(1), ["WRITER 0 bj FORCE"]);
    world.answer(Ok(()));
    assert_eq!(world.after(1), NOTHING);
}

#[test]
fn a_standby_says_where_the_writer_is_and_whether_it_is_connected() {
    for (is_connected, reason) in [(true, "WriterElsewhere"), (false, "WriterUnreachable")] {
        let mut world = World::streaming();
        world.database().writer.cluster = Some("tj".into());
        world.cluster().remotes[0].is_connected = is_connected;
        world.after(1);
        let mut status = super::pair::world("", [""; 4]).status;
        tandem_plan::duplication::add_summary(&mut status, world.last.summary, &[]);
        assert_eq!(status.condition("Writable").unwrap().reason, reason);
        assert_eq!(status.holds("Writable"), is_connected);
    }
}

#[test]
fn a_new_object_does_not_undo_a_change_to_any() {
    let mut world = World::streaming();
    world.database().writer.epoch = 2;
    world.object().spec.writer = "bj".into();
    world.object().status = None;
    assert_eq!([world.after(1), world.after(1)], [NOTHING; 2]);
    assert_eq!(world.reason("WriterMoved"), "ChangedElsewhere");
}

#[test]
fn an_outdated_object_does_not_choose_the_writer_of_a_new_database() {
    let mut world = World::streaming();
    let mut added = world.database().clone();
    (added.id, added.terms.database, added.terms.target) =
        (8, StoredDatabase(1), StoredDatabase(1));
    world.object().spec.writer = "bj".into();
    world.database().writer.cluster = Some("bj".into());
    assert_eq!(world.after(1), NOTHING);
    world.database().writer.cluster = Some("tj".into());
    world.cluster().duplications.push(added);
    assert_eq!([world.after(1), world.after(1)], [NOTHING; 2]);
    world.object().spec.writer = "tj".into();
    assert_eq!(world.after(1), ["WRITER 1 tj"]);
}

#[test]
fn other_clusters_reach_all_voters_only_while_those_elect_and_are_in_sync() {
    let names = ["dm-a-0", "dm-a-1", "dm-a-2"].map(|it| InstanceName::parse(it).unwrap());
    let ingress = |mode, in_sync: usize| {
        let mut world = World::streaming();
        let mut observed = Observed::default();
        for name in &names {
            let mut seen = answering(name);
            let status = &mut seen.answer.as_mut().unwrap().status;
            status.instance_id = name.as_str().into();
            status.cluster = world.cluster.clone().map(Box::new);
            let quorum = status.quorum.get_or_insert_default();
            quorum.charter.get_or_insert_default().mode = mode;
            let ids = names[..in_sync].iter().map(|it| it.as_str().into());
            quorum.leader.get_or_insert_default().in_sync = ids.collect();
            observed.instances.insert(name.clone(), seen);
        }
        let plan = world
            .planner
            .plan(&world.fleet, &world.declared, &[&names[0]], &observed, 0);
        plan.ingress
    };
    let gateway = Ingress::Open(Some(names[0].clone()));
    assert_eq!(
        ingress(ElectionMode::Automatic, 3),
        Ingress::Group(names.to_vec())
    );
    assert_eq!(ingress(ElectionMode::Automatic, 2), gateway);
    assert_eq!(ingress(ElectionMode::Appointed, 3), gateway);
}

#[test]
fn the_gateway_moves_only_if_its_group_stays_without_master_and_confirmed_never_falls() {
    let mut world = World::streaming();
    world.database().confirmed = Some(50);
    world.after(1);
    world.masters = vec!["dm-b-0"];
    assert_eq!([world.after(1), world.after(4)], [NOTHING; 2]);
    assert_eq!(world.after(1), ["CLUSTER bj"]);
    world.cluster().gateway = ServerId(2);
    world.database().confirmed = Some(40);
    world.masters.push("dm-a-1");
    assert_eq!(world.after(60), NOTHING);
    assert_eq!(
        world.last.ingress,
        Ingress::Open(InstanceName::parse("dm-b-0").ok())
    );
    assert_eq!(
        world.last.reports[0].status.databases[0].confirmed,
        Some(50)
    );
}

#[test]
fn a_leaving_member_hands_over_its_backlog_even_if_it_keeps_writing() {
    let mut world = World::leaving();
    assert_eq!(world.after(2), NOTHING);
    world.database().traffic.received_records = 99;
    assert_eq!(world.after(60), NOTHING);
    world.database().traffic.received_records = 100;
    assert_eq!(world.after(1), REMOVAL);
}

#[test]
fn a_member_stays_while_it_is_the_writer_for_other_clusters() {
    let mut world = World::leaving();
    world.declared.objects = World::streaming().declared.objects;
    world.declared.invitations.clear();
    world.object().spec.remote.name = "sh".into();
    world.database().incoming = 0;
    world.database().writer.cluster = Some("tj".into());
    assert_eq!([world.after(1), world.after(60)], [NOTHING; 2]);
    world.database().writer.cluster = Some("bj".into());
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.after(2), REMOVAL);
}

#[test]
fn a_deleted_duplication_delivers_its_backlog_even_if_clients_keep_writing() {
    let mut world = World::deleted();
    assert_eq!([world.after(2), world.after(58)], [NOTHING; 2]);
    assert!(world.remote_reason().contains("100 records to send to tj"));
    // The oldest pending record is still from before the deletion, and then from after it.
    world.database().lag_ms = 61_000;
    assert_eq!(world.after(1), NOTHING);
    world.database().lag_ms = 10;
    assert_eq!(world.after(1), REMOVAL);

    world.cluster().duplications.clear();
    assert_eq!(world.after(1), NOTHING, "tj has to learn of the end");
    assert_eq!(world.after(1), ["FORGET tj"]);
}

#[test]
fn no_timeout_ends_a_removal_but_a_request_does() {
    type Change = fn(&mut World);
    let obstacles: [(Change, &str); 3] = [
        (
            |it| it.cluster().remotes[0].is_connected = false,
            "tj is not connected",
        ),
        (|it| it.database().phase = Phase::Paused, "it is paused"),
        (|it| it.database().reason = "no answer".into(), "no answer"),
    ];
    for (obstruct, reason) in obstacles {
        for mut world in [World::deleted(), World::leaving()] {
            (world.database().pending, world.database().lag_ms) = (100, 0);
            obstruct(&mut world);
            assert_eq!([world.after(2), world.after(1_000_000)], [NOTHING; 2]);
            let said = world.remote_reason();
            assert!(
                said.contains(reason) && said.contains("abandon=tj"),
                "{said}"
            );

            let (kind, text) = (RequestKind::Abandon, "sh".into());
            world.requests = vec![Request { kind, text }];
            assert_eq!(world.after(1), NOTHING);
            world.requests[0].text = "tj".into();
            assert_eq!(world.after(1), REMOVAL);
            assert_eq!(world.last.replies, []);
            world.cluster().duplications.clear();
            world.after(1);
            assert!(world.last.replies[0].done);
        }
    }
}

#[test]
fn a_removal_does_not_wait_for_a_cluster_that_has_ended_its_side() {
    let mut world = World::deleted();
    world.database().phase = Phase::Prepare;
    world.cluster().remotes[0].is_connected = false;
    assert_eq!(world.after(2), REMOVAL);
}

#[test]
fn a_database_that_leaves_the_list_delivers_its_backlog() {
    let mut world = World::streaming();
    let mut dropped = world.database().clone();
    (dropped.id, dropped.terms.database) = (8, StoredDatabase(1));
    (dropped.pending, dropped.lag_ms) = (5, 3_600_000);
    world.cluster().duplications.push(dropped);
    world.object().spec.databases = from_value(json!([{"source": 0, "target": 0}])).unwrap();
    assert_eq!([world.after(1), world.after(60)], [NOTHING; 2]);
    assert_eq!(world.reason("Ready"), "Removing");
    world.cluster().duplications[1].pending = 0;
    assert_eq!(world.after(1), ["REMOVE 1 8"]);
}

#[test]
fn every_partition_is_duplicated_once_its_shard_has_reported() {
    let mut world = World::sharded();
    let add = "ADD 1 tj TARGET 1 DIRECTION both KEEPBYTES 0 KEEPSECONDS 0";
    assert_eq!(world.after(1), [add]);
    world.answer(Err("TRYAGAIN no report yet"));
    assert_eq!(world.after(1), [add]);
    assert_eq!(
        (world.reason("Ready"), world.message()),
        ("Starting", "no report yet")
    );

    let mut second = world.database().clone();
    (second.terms.database, second.terms.target, second.phase) =
        (StoredDatabase(1), StoredDatabase(1), Phase::Copy);
    world.cluster().duplications.push(second);
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(
        world.message(),
        "Partition 1: the existing data is being copied"
    );
    world.object().spec.writer = "tj".into();
    world.cluster().duplications[1].phase = Phase::Log;
    assert_eq!(world.after(1), ["WRITER 0 tj", "WRITER 1 tj"]);
}

#[test]
fn a_list_of_partitions_is_refused_and_removes_none() {
    let mut world = World::sharded();
    world.object().spec.databases = vec![Database {
        source: 1,
        target: 1,
    }];
    assert_eq!(world.after(10), NOTHING);
    assert_eq!(world.reason("Ready"), "InvalidSpecification");
    assert!(world.message().ends_with("remove spec.databases"));
}

#[test]
fn an_object_that_names_a_shard_has_no_effect() {
    let mut world = World::sharded();
    let right = world.object().clone();
    world.object().spec.source.kind = "DoubleMaster".into();
    let cluster = world.cluster.take();
    assert_eq!(world.after(1), NOTHING);
    assert_eq!(world.last.ingress, Ingress::Closed);
    assert!(world.message().starts_with("dm is a shard; "));

    world.cluster = cluster;
    world.declared.objects.push(right);
    assert!(world.after(1)[0].starts_with("ADD 1 tj "));
}
