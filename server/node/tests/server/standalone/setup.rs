//! Scripts and settings survive a change of primary.

use crate::elections::{await_group, prepare, start};
use crate::quorum::{group, promote, write_alone};
use crate::support::{Site, until};
use std::sync::Arc;
use tandem_instance::identity::MetaFile;
use tandem_store::disk::RealDisk;

const EVENTS: &str = "CONFIG GET notify-keyspace-events";

fn await_reply(site: &Site, line: &str, reply: &str) {
    // A former primary would close the connection of an application.
    until(&format!("`{line}` answers `{reply}`"), || {
        site.tool().line(line) == reply
    });
}

#[test]
fn scripts_and_settings_outlast_switchovers_and_restarts() {
    let mut sites = start(prepare::<3>());
    let mut client = sites[0].client();
    let digest = client.text(&["SCRIPT", "LOAD", "return 7"]);
    client.ok(&["CONFIG", "SET", "notify-keyspace-events", "Ex"]);
    let run = format!("EVALSHA {digest} 0");
    await_reply(&sites[1], EVENTS, "[notify-keyspace-events xE]");
    promote(&sites[1]);
    sites[await_group(&sites)].client().expect(&[(&run, "7")]);

    sites.iter_mut().for_each(Site::end);
    sites.iter_mut().for_each(Site::begin);
    let mut client = sites[await_group(&sites)].client();
    client.expect(&[(&run, "7"), (EVENTS, "[notify-keyspace-events xE]")]);
    client.ok(&["SCRIPT", "FLUSH"]);
    for site in &sites {
        await_reply(site, &format!("SCRIPT EXISTS {digest}"), "[0]");
    }
}

#[test]
fn a_setting_stays_on_its_instance_if_a_tool_or_a_replica_gets_it() {
    let sites = start(prepare::<3>());
    let mut tool = sites[0].tool();
    tool.ok(&["CONFIG", "SET", "slowlog-max-len", "1"]);
    sites[1]
        .client()
        .ok(&["CONFIG", "SET", "acllog-max-len", "1"]);
    sites[0].client().ok(&["CONFIG", "SET", "timeout", "900"]);
    await_reply(&sites[2], "CONFIG GET timeout", "[timeout 900]");
    sites[2].client().expect(&[
        ("CONFIG GET slowlog-max-len", "[slowlog-max-len 128]"),
        ("CONFIG GET acllog-max-len", "[acllog-max-len 128]"),
    ]);
}

#[test]
fn a_single_server_forgets_both_at_a_restart_like_redis() {
    let mut site = Site::start(&[]);
    let digest = site.client().text(&["SCRIPT", "LOAD", "return 7"]);
    site.client().ok(&["CONFIG", "SET", "timeout", "900"]);
    site.restart();
    site.client().expect(&[
        (&format!("SCRIPT EXISTS {digest}"), "[0]"),
        ("CONFIG GET timeout", "[timeout 0]"),
    ]);
}

#[test]
fn a_setting_that_the_configuration_has_overridden_does_not_return() {
    let mut sites = start(prepare::<3>());
    sites[0].client().ok(&["CONFIG", "SET", "timeout", "900"]);
    await_reply(&sites[1], "CONFIG GET timeout", "[timeout 900]");
    sites[0].configure(&["--timeout", "5000"]);
    sites.iter_mut().rev().for_each(Site::end);
    sites.iter_mut().for_each(Site::begin);
    await_group(&sites);
    promote(&sites[0]);
    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "slowlog-max-len", "1"]);
    await_reply(
        &sites[1],
        "CONFIG GET slowlog-max-len",
        "[slowlog-max-len 1]",
    );

    sites[1].restart();
    sites[1]
        .client()
        .expect(&[("CONFIG GET timeout", "[timeout 0]")]);
}

#[test]
fn a_setting_from_before_a_rollback_does_not_return() {
    let mut sites = start(prepare::<3>());
    sites[0].client().ok(&["CONFIG", "SET", "timeout", "900"]);
    for site in &sites {
        await_reply(site, "CONFIG GET timeout", "[timeout 900]");
    }
    sites.iter_mut().rev().for_each(Site::end);
    for site in &sites {
        // Release 0.2.0 writes the file without the fields that it does not know.
        let mut meta = site.identity();
        meta.settings_begin = None;
        let file = MetaFile::new(Arc::new(RealDisk), &site.directory());
        file.store(&meta).expect("stored");
    }
    sites.iter_mut().for_each(Site::begin);
    await_group(&sites);
    promote(&sites[0]);
    sites[0].client().ok(&["CONFIG", "SET", "maxclients", "99"]);
    for site in &sites {
        await_reply(site, "CONFIG GET maxclients", "[maxclients 99]");
        site.client()
            .expect(&[("CONFIG GET timeout", "[timeout 0]")]);
    }
}

#[test]
fn a_replica_keeps_the_scripts_of_its_group_despite_a_flush() {
    let sites = start(prepare::<3>());
    let digest = sites[0].client().text(&["SCRIPT", "LOAD", "return 7"]);
    let exists = format!("SCRIPT EXISTS {digest}");
    await_reply(&sites[1], &exists, "[1]");
    sites[1].client().ok(&["SCRIPT", "FLUSH"]);
    await_reply(&sites[1], &exists, "[1]");
}

#[test]
fn the_reply_to_a_new_script_waits_for_a_majority() {
    let [primary, _second, _third] = group(&[]);
    write_alone(&primary, "SCRIPT LOAD \"return 7\"");
}

#[test]
fn a_stored_script_is_loaded_again_after_a_flush() {
    let sites = start(prepare::<3>());
    let mut client = sites[0].client();
    let digest = client.text(&["SCRIPT", "LOAD", "return 7"]);
    client.text(&["SCRIPT", "LOAD", "return 7"]);
    client.ok(&["MULTI"]);
    client.call(&["SCRIPT", "FLUSH"]);
    client.call(&["SCRIPT", "LOAD", "return 7"]);
    client.call(&["EXEC"]);
    let last = client.text(&["SCRIPT", "LOAD", "return 8"]);
    await_reply(
        &sites[1],
        &format!("SCRIPT EXISTS {digest} {last}"),
        "[1 1]",
    );
}
