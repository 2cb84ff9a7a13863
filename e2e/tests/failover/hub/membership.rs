//! Members that come and go.

use anyhow::ensure;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::Report;
use tandem_e2e::story::{Ledger, Local, Story, Writers, wait_until_equal};
use tandem_proto::ServerId;

use super::{MEMBERS, cluster, manifest, of_group};
use crate::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, nothing_is_lost, set_cut, wait_for_report};

/// Writers that do not notice the restart of the runtime: they connect to the masters themselves.
fn writers(local: &Local, name: &str, members: &[&str]) -> Writers {
    let report = local.wait_until_ready().unwrap();
    let masters = members
        .iter()
        .map(|member| report.primary(member).unwrap().instance().unwrap());
    Writers::start(name, &masters.collect::<Vec<_>>(), 1, Pace::default())
}

/// Restarts the runtime with these members.
fn set_members(local: &mut Local, directory: &ScratchDirectory, members: &[&str]) {
    let file = manifest(directory, members, "");
    local.change_manifest(&file).unwrap();
}

#[test]
#[ignore = "slow"]
fn a_new_member_has_all_data_before_it_has_clients() {
    let story = Story::begin();
    let mut local = cluster();
    let load = Load::new("before", 0..20_000);
    // A new member may lack the hub's latest 1,000 records, and one percent of all.
    let latest = Load::new("latest", 0..2_000);
    for part in [load, latest] {
        part.write(local.service("rw").unwrap(), 2).unwrap();
    }
    wait_until_equal(&local.instances().unwrap(), HEAL_TIMEOUT).unwrap();
    let writers = writers(&local, "load", &MEMBERS);
    writers.wait_for_more(500).unwrap();

    let directory = ScratchDirectory::new(None).unwrap();
    let four = [&MEMBERS[..], &["gz"]].concat();
    set_members(&mut local, &directory, &four);
    let seen = wait_for(
        "the first answer of the new member's Service",
        HEAL_TIMEOUT,
        || Ok(Some(local.service("gz")?.keys()?)),
    );
    assert!(
        seen.unwrap() >= 20_000,
        "clients were admitted before the data arrived"
    );
    local.wait_until_ready().unwrap();
    writers.wait_for_more(500).unwrap();
    let ledger = writers.finish().unwrap();
    assert_eq!(ledger.unanswered(), 0, "the other members noticed nothing");
    nothing_is_lost(&story, &local, &ledger);
    let report = local.report().unwrap();
    for name in MEMBERS {
        assert_eq!(report.group(name).unwrap().full_resyncs, 0);
    }
}

#[test]
#[ignore = "slow"]
fn a_removed_member_hands_its_writes_over() {
    let story = Story::begin();
    let mut local = cluster();
    let writers = writers(&local, "load", &["sh"]);
    writers.wait_for_more(1000).unwrap();
    let before = local.report().unwrap();
    let id = before.group("sh").unwrap().server_id;

    let directory = ScratchDirectory::new(None).unwrap();
    set_members(&mut local, &directory, &MEMBERS[..2]);
    let is_gone = |report: &Report| {
        report.running && report.group("sh").is_err() && of_group(report, "sh").is_empty()
    };
    let after = wait_for_report(&local, "the end of the removed member", is_gone);
    let ledger = writers.finish().unwrap();
    assert_eq!(after.groups.len(), 3);
    nothing_is_lost(&story, &local, &ledger);
    for instance in local.instances().unwrap() {
        // The other instances are told after the master of the hub.
        wait_for("a list without the member", HEAL_TIMEOUT, || {
            let members = instance.status()?.members;
            ensure!(
                !members.contains(&ServerId(id)),
                "{instance} lists {members:?}"
            );
            Ok(Some(()))
        })
        .unwrap();
    }

    // Adding the member again reuses its old data.
    set_members(&mut local, &directory, &MEMBERS);
    wait_for_report(&local, "a refusal of the old data", |report| {
        let group = report.group("sh");
        group.is_ok_and(|group| group.reason.contains("was removed from this data set"))
    });
    // The second removal has nothing to hand over.
    set_members(&mut local, &directory, &MEMBERS[..2]);
    wait_for_report(&local, "its second end", is_gone);
    nothing_is_lost(&story, &local, &Ledger::default());
}

#[test]
#[ignore = "slow"]
fn the_hub_grows_and_shrinks_while_members_write() {
    let story = Story::begin();
    let (mut local, directory) = (cluster(), ScratchDirectory::new(None).unwrap());
    let writers = writers(&local, "sizes", &MEMBERS);
    for count in [5, 1, 3] {
        let file = manifest(
            &directory,
            &MEMBERS,
            &format!("  hub: {{instances: {count}}}\n"),
        );
        local.change_manifest(&file).unwrap();
        let is_done =
            |report: &Report| report.is("Ready") && of_group(report, "hub").len() == count;
        wait_for_report(&local, "the new size", is_done);
        writers.wait_for_more(500).unwrap();
    }
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
}

#[test]
#[ignore = "long"]
fn a_member_is_replaced_while_another_is_cut_off() {
    let story = Story::begin();
    let (mut local, directory) = (cluster(), ScratchDirectory::new(None).unwrap());
    let before = local.wait_until_ready().unwrap();
    let writers = writers(&local, "cut", &MEMBERS);
    writers.wait_for_more(500).unwrap();
    let away = before.primary("tj").unwrap();
    set_cut(away, true);
    set_members(&mut local, &directory, &["bj", "tj", "gz"]);
    let is_done = |report: &Report| {
        of_group(report, "sh").is_empty()
            && report.group("gz").is_ok_and(|new| new.state == "Active")
    };
    wait_for_report(&local, "gz in place of sh", is_done);
    set_cut(away, false);
    nothing_is_lost(&story, &local, &writers.finish().unwrap());
}

#[test]
fn a_changed_member_list_applies_without_a_restart() {
    let story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    // A failover after a stall of the machine would end the client's connection too.
    let small = "  hub: {instances: 1}\n  failover: {hangTimeoutMs: 5000, linkTimeoutMs: 5000}\n";
    let path = manifest(&directory, &["bj", "tj"], small);
    let local = Local::start_file(&path, TIMEOUT_FACTOR).unwrap();
    let save =
        |members: &[&str]| std::fs::copy(manifest(&directory, members, small), &path).unwrap();
    let bj = local.service("bj").unwrap();
    let mut client = bj.connect().unwrap();
    bj.ask::<()>(&["SET", "old", "1"]).unwrap();

    save(&["bj", "tj", "gz"]);
    wait_for("the data at the new member", HEAL_TIMEOUT, || {
        local.service("gz")?.ask::<Option<u8>>(&["GET", "old"])
    })
    .unwrap();
    local.wait_until_ready().unwrap();
    assert!(local.output().contains("(`copy` in pika_hub)"));

    let gz = local.service("gz").unwrap();
    gz.ask::<()>(&["SET", "new", "2"]).unwrap();
    save(&["tj", "bj"]);
    wait_for_report(&local, "the end of its servers", |report| {
        report.group("gz").is_err() && local.server_processes().len() == 5
    });
    assert!(gz.keys().is_err(), "its Service is closed");
    nothing_is_lost(&story, &local, &Ledger::default());
    let read = redis::cmd("GET").arg("new").query::<u8>(&mut client);
    assert_eq!(read, Ok(2), "the runtime has printed: {:?}", local.output());
}
