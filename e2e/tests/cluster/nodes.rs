//! Nodes that are lost and come back, and nodes that are drained.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, master, target};
use tandem_e2e::cluster::{Pair, Stage};

use super::support::{
    Outage, SOME, epochs, replicas_of, start_load, survive, survive_node_loss, with_pair,
};

/// How long clients are still routed to the old target of a Service.
const LATE: Duration = Duration::from_secs(12);

#[test]
#[ignore = "needs a cluster"]
fn a_lost_node_is_replaced_and_its_tail_is_merged_when_it_returns() {
    with_pair("node loss", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let node = pair.node_of(&before.name).unwrap();
        let leader = operator.leader().unwrap();
        let with_leader = pair.node_of(&leader).unwrap() == node;
        stage.says(format_args!(
            "the leading operator is {} that node",
            if with_leader { "on" } else { "not on" }
        ));
        survive_node_loss(pair, &before);
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_node_lost_with_the_writer_and_the_leading_operator_is_replaced() {
    with_pair("node and leader lost", |_, operator, pair| {
        let leader = operator.leader().unwrap();
        let node = pair.node_of(&leader).unwrap();
        let before = make_writer_on(pair, &node);
        survive_node_loss(pair, &before);
        assert_ne!(operator.leader().unwrap(), leader);
    });
}

/// Moves `-rw` to an instance on this node.
fn make_writer_on(pair: &Pair, node: &str) -> MemberStatus {
    let members = pair.status().unwrap().members;
    let on_node = |member: &&MemberStatus| pair.node_of(&member.name).unwrap() == node;
    let chosen = members.iter().find(on_node).expect("an instance on it");
    switch_over_to(pair, &chosen.slot, &chosen.name);
    let writer = pair.writer().unwrap();
    if writer.name != chosen.name {
        // Clients leave the other slot before its role moves.
        pair.request("switchover", &writer.slot).unwrap();
        pair.wait_until_healed(&writer).unwrap();
    }
    let writer = pair.writer().unwrap();
    assert_eq!(writer.name, chosen.name);
    writer
}

/// Makes an instance the primary of its slot, unless it already is.
fn switch_over_to(pair: &Pair, slot: &str, name: &str) {
    let before = pair.master(slot).unwrap();
    if before.name != name {
        pair.request("switchover", &format!("{slot}={name}"))
            .unwrap();
        pair.wait_until_healed(&before).unwrap();
    }
}

#[test]
#[ignore = "needs a cluster"]
fn an_isolated_node_is_replaced_and_its_writes_are_merged() {
    with_pair("node without network", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let node = pair.node_of(&before.name).unwrap();
        let cut = || stage.isolate_node(&node);
        let join = || stage.join_node(&node);
        survive(pair, "node without network", &before, cut, join).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn each_node_in_turn_is_drained_without_a_lost_write() {
    with_pair("drain of each node", |stage, _, pair| {
        for node in nodes(stage) {
            drain_once(stage, pair, &node);
        }
    });
}

#[test]
#[ignore = "needs a cluster"]
fn masters_on_one_node_are_separated_without_moving_the_writer() {
    with_pair("masters on one node", |stage, _, pair| {
        let node = bring_together(pair);
        let writer = pair.writer().unwrap();
        let before = epochs(&pair.status().unwrap()).unwrap();
        let clients = start_load(pair, "part");
        let since = std::time::Instant::now();
        let rest = json!({"spec": {"failover": {"spreadDelayMs": 1000}}});
        pair.change(&rest).unwrap();
        let what = "another epoch of one slot, and its report";
        let status = pair.wait_until(what, HEAL_LIMIT, |status| {
            let closed = status.last_failover.as_ref();
            let is_closed = closed.is_some_and(|last| last.total_ms.is_some());
            is_closed && epochs(status).is_ok_and(|now| now != before)
        });
        let last = status.unwrap().last_failover.unwrap();
        clients.wait_for_more(SOME).unwrap();
        let status = pair.wait_until_ready().unwrap();
        let told = clients.finish().unwrap();
        stage.says(format_args!(
            "{} handed over to {} because {}: -rw away {} ms, -{} {} ms",
            last.from,
            last.to,
            last.cause,
            told.rw_outage(since).as_millis(),
            last.slot,
            told.slot_outage(&last.slot, since).as_millis(),
        ));
        assert_eq!(last.cause, format!("several primaries are on node {node}"));
        assert_eq!(target(&status, "rw"), Some(writer.name.clone()));
        let places = ["a", "b"].map(|slot| {
            let name = &master(&status, slot).unwrap().name;
            pair.node_of(name).unwrap()
        });
        assert_ne!(places[0], places[1]);
        assert_eq!(pair.node_of(&writer.name).unwrap(), node);
        pair.nothing_is_lost(&told.ledger()).unwrap();
    });
}

/// Moves both primaries to a node that has an instance of each slot. With four instances on three nodes, there is one.
fn bring_together(pair: &Pair) -> String {
    let status = pair.status().unwrap();
    let places: Vec<(String, String, String)> = status
        .members
        .iter()
        .map(|member| {
            let node = pair.node_of(&member.name).unwrap();
            (node, member.slot.clone(), member.name.clone())
        })
        .collect();
    let node = places.iter().find_map(|(node, slot, _)| {
        let mut others = places.iter();
        let is_shared = others.any(|(there, other, _)| there == node && other != slot);
        is_shared.then(|| node.clone())
    });
    let node = node.expect("a node with an instance of each slot");
    for (_, slot, name) in places.iter().filter(|(there, _, _)| *there == node) {
        switch_over_to(pair, slot, name);
    }
    node
}

fn nodes(stage: &Stage) -> Vec<String> {
    let nodes: Api<Node> = Api::all(stage.cluster().client());
    let listed = stage.cluster().run(nodes.list(&ListParams::default()));
    listed.unwrap().iter().map(Node::name_any).collect()
}

/// Drains a node under load, uncordons it, and checks that nothing is lost.
pub(crate) fn drain_once(stage: &Stage, pair: &Pair, node: &str) -> Outage {
    let slot = pair.writer().unwrap().slot;
    let (a, b) = epochs(&pair.status().unwrap()).unwrap();
    let clients = start_load(pair, &format!("drain-{node}-{a}-{b}"));
    let since = std::time::Instant::now();
    stage.drain(node).unwrap();
    let took = since.elapsed();
    clients.wait_for_more(SOME).unwrap();
    stage.cordon(node, false).unwrap();
    pair.wait_until_ready().unwrap();
    let told = clients.finish().unwrap();
    let outage = Outage {
        rw: told.rw_outage(since),
        slot: told.slot_outage(&slot, since),
    };
    stage.says(format_args!(
        "drain of {node} in {took:.1?}: {}",
        told.outages(since),
    ));
    pair.nothing_is_lost(&told.ledger()).unwrap();
    outage
}

#[test]
#[ignore = "needs a cluster"]
fn a_pair_survives_the_loss_of_a_node_with_both_masters() {
    with_pair("both masters lost", |_, _, pair| {
        let node = |name: &str| pair.node_of(name).unwrap();
        let pairs = [(0, 0), (0, 1), (1, 0), (1, 1)].into_iter();
        let mut names = pairs.map(|(a, b)| [format!("dm-a-{a}"), format!("dm-b-{b}")]);
        let [a, b] = names.find(|[a, b]| node(a) == node(b)).unwrap();
        switch_over_to(pair, "b", &b);
        switch_over_to(pair, "a", &a);
        // The epoch of slot a gets ahead of the one that slot b has after its failover.
        while pair.master("a").unwrap().epoch <= pair.master("b").unwrap().epoch {
            switch_over_to(pair, "a", &replicas_of(pair, "a").unwrap()[0].name);
            switch_over_to(pair, "a", &a);
        }
        survive_node_loss(pair, &pair.master("a").unwrap());
    });
}

/// A node that has lost the API server learns late that a service has moved.
#[test]
#[ignore = "needs a cluster"]
fn a_switchover_refuses_no_write_while_a_node_still_sends_clients_to_the_old_master() {
    with_pair("switchover with late routes", |stage, _, pair| {
        let before = pair.writer().unwrap();
        let clients = start_load(pair, "late-routes");
        let since = Instant::now();
        stage.stop_routes().unwrap();
        pair.request("switchover", &before.slot).unwrap();
        let what = "-rw leads to the other master";
        let moved = |status: &_| target(status, "rw").as_ref() != Some(&before.name);
        pair.wait_until(what, HEAL_LIMIT, moved).unwrap();
        std::thread::sleep(LATE);
        clients.wait_for_more(SOME).unwrap();
        let now = pair.master(&before.slot).unwrap();
        assert_eq!((&now.name, now.epoch), (&before.name, before.epoch));
        stage.start_routes().unwrap();
        pair.wait_until_healed(&before).unwrap();
        clients.wait_for_more(SOME).unwrap();
        let told = clients.finish().unwrap();
        let (rw, slot) = (told.rw_outage(since), told.slot_outage(&before.slot, since));
        stage.says(format_args!(
            "a switchover while clients were sent to the old master for {} s: -rw away {} ms, -{} {} ms",
            LATE.as_secs(),
            rw.as_millis(),
            before.slot,
            slot.as_millis(),
        ));
        assert!(rw < LATE / 4 && slot < LATE / 4, "writes were refused");
        assert_ne!(pair.master(&before.slot).unwrap().name, before.name);
        pair.nothing_is_lost(&told.ledger()).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_requested_switchover_loses_nothing() {
    with_pair("switchover", |_, _, pair| {
        for slot in ["a", "b"] {
            let before = pair.master(slot).unwrap();
            let ask = || pair.request("switchover", slot);
            survive(pair, "switchover", &before, ask, || Ok(())).unwrap();
            let now = pair.master(slot).unwrap();
            assert_ne!(now.name, before.name);
        }
    });
}
