//! Situations that end without a command: a full primary, a read replica, and a candidate that is far behind.

use crate::elections::{assert_continues, await_group, await_primary, last_cause, prepare, start};
use crate::gate::Gate;
use crate::support::{Site, until, wait_for_replica};
use tandem_proto::status::quorum::ElectionCause;

#[test]
fn a_primary_with_a_full_disk_hands_over() {
    let disk = Gate::default();
    let mut sites = prepare::<3>();
    sites[0].begin_on(disk.machine());
    sites[1..].iter_mut().for_each(Site::begin);
    assert_eq!(await_group(&sites), 0);
    sites[0].client().ok(&["SET", "key", "1"]);
    disk.report_free(0);
    let winner = &sites[1 + await_primary(&sites[1..])];
    assert_continues(winner);
    assert_eq!(last_cause(winner), ElectionCause::Unfit);
}

#[test]
fn a_read_replica_follows_each_winner() {
    let mut sites = start(prepare::<3>());
    let mut reader = Site::start(&["--replicaof", "127.0.0.1", &sites[0].port_text()]);
    wait_for_replica(&sites[0], &reader);
    for site in &sites {
        reader.wait_for_stored(site.status().instance_id.as_str());
    }
    for (value, is_away) in [("2", false), ("3", true)] {
        if is_away {
            reader.end();
        }
        sites[0].end();
        let winner = 1 + await_primary(&sites[1..]);
        sites[winner].client().ok(&["SET", "key", value]);
        if is_away {
            reader.begin();
        }
        reader.client().wait_for_value("key", value);
        sites[0].begin();
        let primary = await_group(&sites);
        sites.swap(0, primary);
    }
}

#[test]
fn a_preferred_voter_that_is_behind_lets_a_current_one_stand() {
    let mut sites = prepare::<3>();
    sites[2].configure(&["--replica-priority", "10"]);
    let mut sites = start(sites);
    sites[2].end();
    sites[0].client().ok(&["SET", "missed", "1"]);
    sites[0].end();
    until("the other replica has noticed", || {
        sites[1].status().quorum.unwrap().obstacle.is_some()
    });
    sites[2].begin();
    assert_eq!(await_primary(&sites[1..]), 0);
}
