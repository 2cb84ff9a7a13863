//! Membership changes and an image rollout under load.

use std::time::Duration;

use serde_json::json;
use tandem_e2e::cluster::hub::{Forwarding, MEMBERS, spec_of};
use tandem_e2e::cluster::pair::HEAL_LIMIT;
use tandem_e2e::cluster::{Hub, timeout_factor, wait_until};
use tandem_e2e::story::Ledger;
use tandem_e2e::story::load::Load;
use tandem_proto::ServerId;

use super::with_hub;
use crate::roll::{replace_all, under_another_name};
use crate::support::SOME;

/// Keys that a new member has to have before its first client.
const KEYS: usize = 20_000;

#[test]
#[ignore = "needs a cluster"]
fn a_new_member_has_all_data_before_it_has_clients() {
    with_hub("a fourth member", |stage, _, hub| {
        let load = Load::new("before", 0..KEYS);
        load.write(hub.service("rw").unwrap(), 2).unwrap();
        let writers = hub.writers("three", &MEMBERS).unwrap();
        writers.wait_for_more(SOME).unwrap();

        hub.apply(&spec_of(&["bj", "tj", "sh", "gz"])).unwrap();
        let first = wait_until("the new member's Service answers", HEAL_LIMIT, || {
            let keys = hub.service("gz")?.keys()?;
            Ok((keys, writers.acknowledged()))
        });
        let (keys, acknowledged) = first.unwrap();
        assert!(
            keys >= KEYS as u64,
            "clients were admitted at only {keys} keys"
        );
        hub.wait_until_ready().unwrap();
        let endpoint = |member: &str| hub.instance(&hub.master(member).unwrap().name).unwrap();
        let forwarding = Forwarding::watch(endpoint("bj"), endpoint("gz")).unwrap();
        writers.wait_for_more(SOME).unwrap();
        let longest = forwarding.finish().unwrap();
        let ledger = writers.finish().unwrap();
        stage.says(format_args!(
            "its first client found {keys} keys, after {acknowledged} writes of others; later writes took {} ms \
             at most to it",
            longest.as_millis()
        ));
        assert_eq!(ledger.unanswered(), 0, "the other members noticed it");
        assert!(longest <= Duration::from_secs(1) * timeout_factor());
        for group in hub.status().unwrap().groups {
            assert!(
                group.name == "gz" || group.full_resyncs == 0,
                "{} needed a full resync",
                group.name
            );
        }
        hub.nothing_is_lost(&ledger).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_removed_member_hands_its_writes_over_and_cannot_return_with_its_old_data() {
    with_hub("a member is removed", |stage, _, hub| {
        let id = hub.master("sh").unwrap().server_id;
        let set = ["SET", "deleted-later", "1"];
        hub.service("sh").unwrap().ask::<()>(&set).unwrap();
        let writers = hub.writers("removed", &["sh"]).unwrap();
        writers.wait_for_more(SOME).unwrap();
        hub.apply(&spec_of(&["bj", "tj"])).unwrap();
        let is_gone = |status: &tandem_api::instances::FleetStatus| {
            status.groups.iter().all(|group| group.name != "sh")
                && status.members.iter().all(|member| member.slot != "sh")
        };
        hub.wait_until("the member is gone", HEAL_LIMIT, is_gone)
            .unwrap();
        let ledger = writers.finish().unwrap();
        hub.nothing_is_lost(&ledger).unwrap();
        wait_until_unlisted(hub, id);
        let deleted: u64 = hub.service("bj").unwrap().ask(&["DEL", set[1]]).unwrap();
        assert_eq!(deleted, 1);

        // Adding the member again reuses its old volumes.
        hub.apply(&spec_of(&MEMBERS)).unwrap();
        let refused = hub.wait_until("the old data are refused", HEAL_LIMIT, |status| {
            let mut groups = status.groups.iter();
            groups.any(|group| group.reason.contains("was removed from this data set"))
        });
        let groups = refused.unwrap().groups;
        let reason = groups.iter().find(|group| group.name == "sh").unwrap();
        stage.says(&reason.reason);
        hub.apply(&spec_of(&["bj", "tj"])).unwrap();
        hub.wait_until("the member is gone again", HEAL_LIMIT, is_gone)
            .unwrap();
        for endpoint in hub.instances().unwrap() {
            let found: Option<String> = endpoint.ask(&["GET", set[1]]).unwrap();
            assert_eq!(found, None, "its old data were merged");
        }
        hub.nothing_is_lost(&Ledger::default()).unwrap();
    });
}

/// Waits until no instance lists this server id as a member.
fn wait_until_unlisted(hub: &Hub<'_>, id: u32) {
    for name in ["bj", "tj", "hub"] {
        let endpoint = hub.instance(&hub.master(name).unwrap().name).unwrap();
        let members = endpoint.status().unwrap().members;
        assert!(!members.contains(&ServerId(id)), "{name} lists {members:?}");
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_new_image_for_hub_and_members_interrupts_no_client() {
    with_hub("a new image", |stage, _, hub| {
        let writers = hub.writers("image", &MEMBERS).unwrap();
        writers.wait_for_more(SOME).unwrap();
        let image = under_another_name(stage);
        replace_all(hub, "image", &json!({"spec": {"image": image}}));
        writers.wait_for_more(SOME).unwrap();
        let ledger = writers.finish().unwrap();
        let outage = ledger.longest_gap();
        stage.says(format_args!(
            "longest time without an answer of one member: {} ms",
            outage.as_millis()
        ));
        hub.nothing_is_lost(&ledger).unwrap();
        assert_eq!(hub.full_resyncs().unwrap(), 0, "a member was copied");
        let bound = Duration::from_secs(1) * timeout_factor();
        assert!(outage <= bound, "{outage:?} is more than {bound:?}");
    });
}
