//! Tests of neighbours, on a network without delays.

use super::card::Card;
use super::links::LinkView;
use super::table::{GROUP_MAX, Neighbours, REFRESH_MS, Search};
use tandem_proto::status::LinkKind;
use tandem_proto::{Address, Contact, Contacts, Epoch, ServerId};

fn at(host: &str) -> Address {
    Address {
        host: host.to_owned(),
        port: 6379,
    }
}

fn replica(id: &str) -> Card {
    let internal = Some(Contact {
        host: format!("{id}.svc"),
        ..Contact::default()
    });
    Card {
        instance_id: id.into(),
        server_id: ServerId(1),
        port: 6379,
        contacts: Contacts {
            internal,
            external: None,
        },
        ..Card::default()
    }
}

fn primary(id: &str, epoch: u64) -> Card {
    Card {
        primary_of: Some(Epoch(epoch)),
        is_writing: true,
        ..replica(id)
    }
}

fn alone(card: Card) -> Neighbours {
    let mut neighbours = Neighbours::default();
    neighbours.set_card(card);
    neighbours
}

struct Network {
    hosts: Vec<&'static str>,
    instances: Vec<Neighbours>,
    has_dns: bool,
    now_ms: u64,
}

impl Network {
    /// Returns a group whose replicas were given only the address of the primary.
    fn group() -> Self {
        let mut network = Self {
            hosts: vec!["1", "2", "3"],
            instances: [primary("a", 1), replica("b"), replica("c")]
                .map(alone)
                .into(),
            has_dns: false,
            now_ms: 0,
        };
        network.instances[1].meet(vec![at("1")]);
        network.instances[2].meet(vec![at("1")]);
        network.run(2_000);
        network
    }

    fn restart(&mut self, index: usize, host: &'static str) {
        let mut card = self.instances[index].card().clone();
        card.run += 1;
        self.instances[index] = Neighbours::resume(self.instances[index].all());
        self.instances[index].set_card(card);
        self.hosts[index] = host;
    }

    /// Returns the number of calls.
    fn run(&mut self, duration_ms: u64) -> usize {
        let mut calls = 0;
        for _ in 0..duration_ms / 250 {
            self.now_ms += 250;
            for from in 0..self.instances.len() {
                let caller = &mut self.instances[from];
                caller.set_card(caller.card().clone());
                for address in caller.due(&Search::default(), self.now_ms) {
                    let is_answered = self.call(from, &address.host);
                    self.instances[from].ended(&address, is_answered, self.now_ms);
                    calls += 1;
                }
            }
        }
        calls
    }

    fn call(&mut self, from: usize, host: &str) -> bool {
        let is_there = |to: &usize| {
            self.hosts[*to] == host || (self.has_dns && self.instances[*to].card().name() == host)
        };
        let Some(to) = (0..self.instances.len()).find(is_there) else {
            return false;
        };
        let own = self.instances[from].card().clone();
        self.instances[to].called(&own, self.hosts[from]);
        let card = self.instances[to].card().clone();
        self.instances[from].answered(&at(self.hosts[to]), &card, own.serial, self.now_ms);
        card.shares_data_with(&own)
    }

    /// Returns the ids and hosts that each instance knows.
    fn known(&self) -> Vec<String> {
        let describe = |instance: &Neighbours| {
            let all = instance.all().into_iter();
            let all = all.map(|it| format!("{}{}", it.instance_id, it.address.host));
            all.collect::<Vec<_>>().join(" ")
        };
        self.instances.iter().map(describe).collect()
    }
}

#[test]
fn a_group_learns_its_addresses_and_falls_silent() {
    let mut network = Network::group();
    assert_eq!(network.known(), ["b2 c3", "a1 c3", "a1 b2"]);
    assert_eq!(network.run(REFRESH_MS / 2), 0);
}

#[test]
fn one_unchanged_address_is_enough_without_dns() {
    let mut network = Network::group();
    network.restart(0, "4");
    network.restart(1, "5");
    network.run(2_000);
    assert_eq!(network.known(), ["b5 c3", "a4 c3", "a4 b5"]);
    network.instances[2].meet(vec![at("1")]);
    network.run(2_000);
    assert_eq!(
        network.known()[2],
        "a4 b5",
        "an outdated hint changes nothing"
    );
}

#[test]
fn names_find_a_group_whose_addresses_are_swapped_or_reused() {
    let mut network = Network::group();
    network.restart(0, "2");
    network.restart(1, "5");
    network.restart(2, "6");
    network.hosts.push("1");
    network.instances.push(alone(Card {
        deployment: "other".to_owned(),
        ..primary("x", 9)
    }));
    network.has_dns = true;
    network.run(2_000);
    assert_eq!(network.known(), ["b5 c6", "a2 c6", "a2 b5", ""]);
}

#[test]
fn an_absent_instance_is_kept_until_the_primary_has_dropped_it() {
    let mut network = Network::group();
    network.instances.pop();
    network.run(4 * REFRESH_MS);
    assert_eq!(network.known(), ["b2 c3", "a1 c3"]);
    network.instances[0].retain(|it| it.address != at("3"));
    network.run(2_000);
    assert_eq!(network.known(), ["b2", "a1"]);
}

#[test]
fn a_new_volume_replaces_the_old_one_of_its_name() {
    let mut network = Network::group();
    network.instances[2] = alone(Card {
        instance_id: "d".into(),
        ..replica("c")
    });
    network.instances[2].meet(vec![at("1")]);
    network.run(3 * REFRESH_MS);
    assert_eq!(network.known(), ["b2 d3", "a1 d3", "a1 b2"]);
}

#[test]
fn a_new_volume_without_a_name_replaces_the_old_one_at_its_address() {
    let mut neighbours = alone(replica("a"));
    for id in ["b", "c", "d"] {
        let card = Card {
            contacts: Contacts::default(),
            ..replica(id)
        };
        neighbours.answered(&at("2"), &card, 1, 0);
        neighbours.due(&Search::default(), 0);
        assert_eq!(neighbours.all(), [card.at(at("2"))]);
    }
}

#[test]
fn a_group_is_bounded() {
    let mut neighbours = alone(replica("a"));
    for number in 0..2 * GROUP_MAX {
        neighbours.called(&replica(&number.to_string()), "2");
    }
    assert_eq!(neighbours.all().len(), GROUP_MAX);
}

#[test]
fn a_replica_stays_in_its_epoch_and_a_peer_takes_the_latest_writer() {
    let mut neighbours = alone(replica("own"));
    neighbours.called(&primary("a", 1), "1");
    neighbours.called(&primary("b", 2), "2");
    neighbours.called(
        &Card {
            is_writing: false,
            ..primary("c", 3)
        },
        "3",
    );
    for (kind, epoch, source, expected) in [
        (LinkKind::Replica, 1, None, Some("a")),
        (LinkKind::Replica, 1, Some("a"), None),
        (LinkKind::Replica, 3, Some("a"), Some("c")),
        (LinkKind::Peer, 1, Some("a"), Some("b")),
        (LinkKind::Peer, 3, None, None),
    ] {
        let link = LinkView {
            kind,
            server_id: ServerId(1),
            epoch: Epoch(epoch),
            source: source.map(Into::into),
        };
        let mut ids = ["a", "b", "c"].into_iter();
        let chosen = ids.find(|id| neighbours.redirects(&link, &(*id).into()));
        assert_eq!(chosen, expected, "{link:?}");
    }
}

#[test]
fn a_stranger_is_still_refused_after_the_primary_was_found_elsewhere() {
    let stranger = Card {
        cluster_id: "other".to_owned(),
        ..primary("x", 1)
    };
    let mut neighbours = alone(replica("b"));
    assert!(!neighbours.is_stranger(LinkKind::Replica, &at("1"), &stranger));
    for host in ["1", "4"] {
        neighbours.answered(&at(host), &primary("a", 2), 1, 0);
        assert!(neighbours.is_stranger(LinkKind::Replica, &at("1"), &stranger));
    }
}

#[test]
fn another_shard_is_a_stranger_and_a_new_volume_is_not() {
    let card = |deployment: &str, cluster_id: &str| Card {
        deployment: deployment.to_owned(),
        cluster_id: cluster_id.to_owned(),
        ..replica(cluster_id)
    };
    let neighbours = alone(card("shard-0", "c"));
    for kind in LinkKind::ALL {
        assert!(neighbours.is_stranger(kind, &at("1"), &card("shard-1", "c")));
        assert!(!neighbours.is_stranger(kind, &at("1"), &card("shard-0", "new")));
    }
}
