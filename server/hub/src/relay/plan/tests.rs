use super::*;
use crate::registry::{Change, Leaving, Registry};
use serde_json::json;
use tandem_proto::Secret;
use tandem_proto::status::Role;

const HUB_ID: u32 = 100;

fn at(port: u16) -> Address {
    Address {
        host: "h".to_owned(),
        port,
    }
}

fn status(server_id: u32, role: &str, epoch: u64, members: &[u32]) -> InstanceStatus {
    let value = json!({
        "format": 1, "instance_id": format!("i{server_id}"), "cluster_id": format!("c{server_id}"),
        "server_id": server_id, "epoch": epoch, "incarnation": null, "role": role, "writable": true,
        "not_writable_reason": null, "eligible": true, "not_eligible_reason": null, "priority": 100,
        "now_ms": 0, "uptime_ms": 0, "pid": 7, "receivers": [], "members": members, "databases": [],
        "links": [], "last_sync_age_ms": 0, "poisoned": false, "sites": {},
    });
    serde_json::from_value(value).unwrap()
}

fn link(kind: &str, port: u16, server_id: u32) -> LinkStatus {
    let value = json!({
        "kind": kind, "host": "h", "port": port, "server_id": server_id, "instance_id": "", "state": "streaming",
        "reason": "", "last_contact_ms": 0, "lag_records": 0, "full_resyncs": 0, "partial_resyncs": 0,
    });
    serde_json::from_value(value).unwrap()
}

/// Gives an instance a record of an origin.
fn hold(status: &mut InstanceStatus, server_id: u32, epoch: u64) {
    let origin = json!({
        "server_id": server_id, "epoch": epoch, "incarnation": format!("{server_id}-{epoch}"), "high": 1, "holes": [],
    });
    let value =
        json!({"database": 0, "version_vector": [origin], "segment": 0, "offset": 0, "keys": 0});
    status
        .databases
        .push(serde_json::from_value(value).unwrap());
}

/// Returns a round with nothing to do: two nodes, of which the first relays for two members.
fn settled() -> Round {
    let members = [1, 2, HUB_ID];
    let mut relay = status(HUB_ID, "double_master", 5, &members);
    relay.links = vec![link("peer", 1, 1), link("peer", 2, 2)];
    let mut replica = status(HUB_ID, "replica", 5, &members);
    replica.links = vec![link("replica", 71, HUB_ID)];
    replica.instance_id = "other".into();
    replica.siblings = vec![relay.instance_id.clone()];
    relay.siblings = vec![replica.instance_id.clone()];
    let member = |id: u32| {
        let mut status = status(id, "double_master", 1, &members);
        status.links = vec![link("peer", 71, HUB_ID)];
        status.cluster_id.clone_from(&relay.cluster_id);
        let member = Member::new(at(id as u16), Secret::new(&format!("p{id}")));
        (ServerId(id), (member, Some(status)))
    };
    let peer = |server_id: u32| Peer {
        target: at(server_id as u16),
        server_id: ServerId(server_id),
        password: Secret::new(&format!("p{server_id}")),
    };
    Round {
        own: at(71),
        password: Secret::new("hub"),
        is_confirmed: true,
        sent_peers: Some(vec![peer(1), peer(2)]),
        merges: false,
        returned: BTreeMap::new(),
        copies: BTreeMap::new(),
        leaving: BTreeMap::new(),
        removed: BTreeSet::new(),
        members: BTreeMap::from([member(1), member(2)]),
        hub: BTreeMap::from([(at(71), Some(relay)), (at(72), Some(replica))]),
    }
}

impl Round {
    fn own_status(&mut self) -> &mut InstanceStatus {
        self.hub.get_mut(&at(71)).unwrap().as_mut().unwrap()
    }

    fn other(&mut self) -> &mut InstanceStatus {
        self.hub.get_mut(&at(72)).unwrap().as_mut().unwrap()
    }

    /// Begins the removal of a member that does not answer.
    fn leave(&mut self, id: u32, is_forced: bool) {
        let (member, _) = self.members.remove(&ServerId(id)).unwrap();
        self.leaving
            .insert(ServerId(id), (Leaving { member, is_forced }, None));
    }

    fn member(&mut self, id: u32) -> &mut InstanceStatus {
        self.members
            .get_mut(&ServerId(id))
            .unwrap()
            .1
            .as_mut()
            .unwrap()
    }
}

fn line(order: &Order) -> String {
    String::from_utf8(order.command.to_args().join(&b' ')).unwrap()
}

fn planned(change: impl FnOnce(&mut Round)) -> Vec<String> {
    let mut round = settled();
    change(&mut round);
    let orders = plan(&round).into_iter();
    orders
        .map(|order| {
            format!(
                "{}: {}",
                order.to,
                line(&order).trim_start_matches("TANDEM ")
            )
        })
        .collect()
}

#[test]
fn nothing_is_done_when_all_is_settled() {
    assert_eq!(planned(|_| {}), [""; 0]);
}

#[test]
fn the_local_server_is_promoted_above_every_other_epoch() {
    let promotion = |epoch: u64| vec![format!("h:71: PROMOTE {epoch} FROM h:72")];
    assert_eq!(
        planned(|round| round.own_status().role = Role::Replica),
        promotion(6)
    );
    assert_eq!(
        planned(|round| round.other().epoch = Epoch(7)),
        promotion(8)
    );
    // The node that relayed before was cut off, and has the same epoch.
    assert_eq!(
        planned(|round| round.other().role = Role::Primary),
        promotion(6)
    );
}

#[test]
fn other_nodes_are_made_to_follow_the_relay() {
    let follow = ["h:72: FOLLOW 5 h 71"];
    assert_eq!(planned(|round| round.other().links.clear()), follow);
    assert_eq!(planned(|round| round.other().epoch = Epoch(4)), follow);
}

#[test]
fn a_new_member_is_linked_once_all_instances_list_it() {
    let add = |round: &mut Round| {
        let member = Member::new(at(3), None);
        let new = status(3, "primary", 1, &[]);
        round.members.insert(ServerId(3), (member, Some(new)));
    };
    let members = planned(add);
    assert_eq!(members.len(), 5, "{members:?}");
    assert!(
        members
            .iter()
            .all(|one| one.ends_with(": MEMBERS 1 2 3 100"))
    );
    let linked = planned(|round| {
        add(round);
        let all = [1, 2, 3, HUB_ID].map(ServerId).to_vec();
        round.own_status().members.clone_from(&all);
        round.other().members.clone_from(&all);
        for id in 1..=3 {
            round.member(id).members.clone_from(&all);
        }
    });
    let wanted = [
        "h:3: PEERS h 71 100 AUTH hub",
        "h:71: PEERS h 1 1 AUTH p1 h 2 2 AUTH p2 h 3 3",
    ];
    assert_eq!(linked, wanted);
}

#[test]
fn only_one_member_is_linked_until_the_cluster_id_is_agreed() {
    let first = planned(|round| {
        round.own_status().links.clear();
        for id in [1, 2] {
            round.member(id).links.clear();
            round.member(id).cluster_id = format!("c{id}");
        }
    });
    assert_eq!(
        first,
        ["h:1: PEERS h 71 100 AUTH hub", "h:71: PEERS h 1 1 AUTH p1"]
    );
}

#[test]
fn a_removed_member_stays_linked_until_the_relay_has_its_writes() {
    assert_eq!(planned(|round| round.leave(2, false)), ["h:71: REMOVE 2"]);
    let mut round = settled();
    round.leave(2, false);
    assert_eq!(round.completed(&[]), []);
    assert_eq!(
        round.completed(&plan(&round)),
        [Change::Left { id: ServerId(2) }]
    );
    let rest = planned(|round| {
        round.members.remove(&ServerId(2));
        round.removed.insert(ServerId(2));
        round.own_status().members.retain(|id| *id != ServerId(2));
        round
            .own_status()
            .links
            .retain(|link| link.server_id != ServerId(2));
    });
    let peers = "h:71: PEERS h 1 1 AUTH p1";
    assert_eq!(rest, ["h:72: REMOVE 2", "h:1: REMOVE 2", peers]);
}

#[test]
fn removals_do_not_wait_for_each_other() {
    let both = planned(|round| {
        round.leave(1, false);
        round.leave(2, true);
    });
    assert_eq!(both, ["h:71: REMOVE 1", "h:71: REMOVE 2 FORCE"]);
}

#[test]
fn a_new_relay_links_a_leaving_member_before_it_removes_it() {
    let linked = planned(|round| {
        round.leave(2, false);
        round
            .own_status()
            .links
            .retain(|link| link.server_id != ServerId(2));
    });
    assert_eq!(linked, ["h:71: PEERS h 1 1 AUTH p1 h 2 2 AUTH p2"]);
}

#[test]
fn a_member_that_the_registry_does_not_know_stays_listed() {
    let unknown = planned(|round| round.member(1).members.push(ServerId(3)));
    let lists = ["h:71", "h:72", "h:2"].map(|to| format!("{to}: MEMBERS 1 2 3 100"));
    assert_eq!(unknown, lists);
}

#[test]
fn no_member_is_changed_without_a_majority() {
    let changes: [fn(&mut Round); 4] = [
        |round| round.leave(2, true),
        |round| {
            round.removed.insert(ServerId(3));
            round.member(1).members.push(ServerId(3));
        },
        |round| round.member(1).members.retain(|id| *id != ServerId(2)),
        |round| {
            round.member(1).role = Role::Replica;
            round.members.get_mut(&ServerId(1)).unwrap().0.promotes = Some(ServerId(1));
        },
    ];
    for change in changes {
        assert_ne!(planned(change), [""; 0]);
        let mut unconfirmed = planned(|round| {
            change(round);
            round.is_confirmed = false;
        });
        // The servers of the hub may list more ids.
        unconfirmed.retain(|one| !one.ends_with("MEMBERS 1 2 3 100"));
        assert_eq!(unconfirmed, [""; 0]);
    }
}

#[test]
fn a_copy_is_continued_from_any_step() {
    let step = |server_id, role, members: &[u32]| {
        let mut round = settled();
        hold(round.own_status(), 2, 4);
        let found = status(server_id, role, 1, members);
        let (member, status) = round.members.get_mut(&ServerId(2)).unwrap();
        member.promotes = Some(ServerId(1));
        *status = (server_id == 2).then_some(found.clone());
        round
            .copies
            .extend((server_id == 1).then_some((ServerId(2), found)));
        let orders = super::masters::promote(&round, ServerId(2)).into_iter();
        let orders: Vec<String> = orders.map(|order| line(&order)).collect();
        (orders.join("; "), round.completed(&[]).len())
    };
    let rename = "CONFIG SET server-id 1; CONFIG SET server-id 2; CONFIG REWRITE";
    let cases: [(u32, &str, &[u32], &str, usize); 7] = [
        (1, "replica", &[], "TANDEM DEMOTE 1", 0),
        (2, "replica", &[], "TANDEM DEMOTE 1", 0),
        (1, "waiting", &[], rename, 0),
        (2, "waiting", &[], "", 0),
        (2, "waiting", &[2], "TANDEM PROMOTE 5; CONFIG REWRITE", 0),
        (2, "primary", &[2], "", 1),
        // An administrator has promoted it under the server id of its source.
        (1, "primary", &[], "", 0),
    ];
    for (id, role, members, orders, completed) in cases {
        let wanted = (orders.to_owned(), completed);
        assert_eq!(step(id, role, members), wanted, "{id} {role}");
    }
}

#[test]
fn a_master_forgets_a_replica_that_has_become_a_member() {
    let copied = planned(|round| round.member(1).siblings = vec!["i2".into(), "r".into()]);
    assert_eq!(copied, ["h:1: INSTANCES r"]);
}

#[test]
fn a_master_that_lost_its_disk_gets_a_higher_epoch() {
    let emptied = planned(|round| {
        hold(round.own_status(), 2, 3);
        round.member(2).links.clear();
    });
    assert_eq!(emptied, ["h:2: PROMOTE 4", "h:2: PEERS h 71 100 AUTH hub"]);
}

#[test]
fn a_member_behind_the_log_resyncs_if_the_hub_merges() {
    for (merges, wanted) in [(true, vec!["h:1: RESYNC"]), (false, vec![])] {
        let lost = planned(|round| {
            round.merges = merges;
            round.member(1).links[0].state = LinkState::LostPlace;
        });
        assert_eq!(lost, wanted);
    }
}

#[test]
fn only_a_hub_without_records_of_members_joins_another_data_set() {
    let mut round = settled();
    for id in [1, 2] {
        round.member(id).cluster_id = "theirs".to_owned();
    }
    assert_eq!(round.data_set_to_join(), None);
    round.own_status().links[0].state = LinkState::Refused;
    assert_eq!(round.data_set_to_join(), Some("theirs"));
    hold(round.other(), 3, 1);
    assert_eq!(round.data_set_to_join(), None);
}

#[test]
fn a_member_that_is_served_is_left_alone_without_a_majority() {
    let elsewhere = |round: &mut Round| round.member(1).links = vec![link("peer", 73, HUB_ID)];
    assert_eq!(planned(elsewhere), ["h:1: PEERS h 71 100 AUTH hub"]);
    let unconfirmed = planned(|round| {
        elsewhere(round);
        round.is_confirmed = false;
    });
    assert_eq!(unconfirmed, [""; 0]);
}

#[test]
fn a_member_that_streams_from_a_replica_of_the_hub_is_linked_without_a_majority() {
    let unconfirmed = planned(|round| {
        round.member(1).links = vec![link("peer", 72, HUB_ID)];
        round.is_confirmed = false;
    });
    assert_eq!(unconfirmed, ["h:1: PEERS h 71 100 AUTH hub"]);
}

#[test]
fn a_member_that_is_away_keeps_its_link() {
    let away = planned(|round| round.members.get_mut(&ServerId(2)).unwrap().1 = None);
    assert_eq!(away, [""; 0]);
}

#[test]
fn a_changed_password_of_a_member_is_sent() {
    let changed = planned(|round| {
        let (member, _) = round.members.get_mut(&ServerId(2)).unwrap();
        member.password = Secret::new("new");
    });
    assert_eq!(changed, ["h:71: PEERS h 1 1 AUTH p1 h 2 2 AUTH new"]);
}

#[test]
fn a_former_master_that_returns_follows_the_current_one() {
    let returned = planned(|round| {
        round.members.get_mut(&ServerId(2)).unwrap().0.former = Some(at(9));
        round.returned.insert(at(9), ServerId(2));
    });
    assert_eq!(returned, ["h:9: FOLLOW 1 h 2"]);
}

#[test]
fn a_replaced_master_is_redirected_unless_it_follows_the_current_one_or_is_copied() {
    let mut registry = Registry::default();
    let member = Member {
        earlier: vec![at(7), at(8)],
        former: Some(at(9)),
        ..Member::new(at(1), None)
    };
    registry.members = BTreeMap::from([
        (ServerId(1), member),
        (ServerId(2), Member::new(at(9), None)),
    ]);
    let replica_of = |port| InstanceStatus {
        links: vec![link("replica", port, 1)],
        ..status(1, "replica", 1, &[])
    };
    let answers = BTreeMap::from([
        (at(7), replica_of(8)),
        (at(8), replica_of(1)),
        (at(9), status(1, "waiting", 1, &[])),
    ]);
    let round = Round::new(at(71), &registry, answers);
    assert_eq!(round.returned, BTreeMap::from([(at(7), ServerId(1))]));
}
