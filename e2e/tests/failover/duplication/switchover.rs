//! Edits of `writer`, in either cluster.

use std::time::Instant;

use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Story, wait_until_equal};

use super::{Site, nothing_is_lost};
use crate::support::HEAL_TIMEOUT;

fn wait_for_writer(sites: [&Site; 2], name: &str) {
    for site in sites {
        site.wait_until(&format!("{name} as the writer"), |status| {
            status["writer"] == name
        });
    }
}

fn assert_read_only(site: &Site) {
    for slot in ["a", "b"] {
        site.local
            .service(slot)
            .unwrap()
            .refuses(&["SET", "k", "v"], "ReadOnly")
            .unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn one_edit_moves_the_writer_and_force_does_not_wait_for_the_previous_one() {
    let story = Story::begin();
    let (mut bj, tj) = (Site::pair(0), Site::pair(0));
    let line = bj.line();
    let begun = Instant::now();
    bj.invite(&tj, &line, "--writer bj");
    tj.wait_for("Streaming");
    story.says(format_args!(
        "empty databases reach DS_LOG after {:.1?}",
        begun.elapsed()
    ));
    wait_for_writer([&bj, &tj], "bj");
    let copies = tj.copies();
    let (at_bj, at_tj) = (bj.writers("bj"), tj.writers("tj"));
    at_bj.wait_for_more(300).unwrap();
    assert_eq!(at_tj.acknowledged(), 0);

    let begun = Instant::now();
    tj.edit(|text| text.replace("writer: bj", "writer: tj"));
    at_tj.wait_for_more(1).unwrap();
    story.says(format_args!(
        "tj writes {:.1?} after the edit",
        begun.elapsed()
    ));
    assert_read_only(&bj);
    wait_for_writer([&bj, &tj], "tj");
    bj.wait_for("ChangedElsewhere");

    // The manifest of bj still says `writer: bj`, which a new runtime must not take for a change.
    let acknowledged = at_bj.acknowledged();
    bj.restart_runtime();
    at_tj.wait_for_more(2000).unwrap();
    assert_eq!(at_bj.acknowledged(), acknowledged);
    tj.edit(|text| text.replace("writer: tj", "writer: bj"));
    at_bj.wait_for_more(1).unwrap();
    assert_read_only(&tj);
    wait_for_writer([&bj, &tj], "bj");

    line.cut();
    tj.wait_for("Disconnected");
    tj.edit(|text| text.replace("writer: bj", "writer: tj"));
    tj.wait_for("Pending");
    at_bj.wait_for_more(300).unwrap();
    assert_read_only(&tj);
    let begun = Instant::now();
    tj.edit(|text| text.replace("force: false", "force: true"));
    at_tj.wait_for_more(1).unwrap();
    story.says(format_args!(
        "tj writes {:.1?} after `force`",
        begun.elapsed()
    ));
    at_bj.wait_for_more(300).unwrap();
    line.heal();
    wait_for_writer([&bj, &tj], "tj");
    nothing_is_lost(&story, &[&bj, &tj], [at_bj, at_tj]);
    assert_read_only(&bj);
    assert_eq!(tj.copies(), copies);
}

#[test]
#[ignore = "long"]
fn a_standby_has_the_users_closes_rw_and_returns_after_its_object_was_deleted() {
    let _story = Story::begin();
    let spec = r#"replicasPerMaster: 0, config: {rw-port-writer-only: "yes"}"#;
    let (bj, tj) = (
        Site::start("DoubleMaster", spec),
        Site::start("DoubleMaster", spec),
    );
    let at_tj = tj.local.service("b").unwrap();
    bj.rw.ask::<()>(&["SET", "balance", "500"]).unwrap();
    bj.rw
        .ask::<()>(&["ACL", "SETUSER", "app", "on", ">secret"])
        .unwrap();
    let without = std::fs::read_to_string(&tj.file).unwrap();
    let line = bj.line();
    line.cut();
    bj.invite(&tj, &line, "--writer bj --share users,functions");
    let with = std::fs::read_to_string(&tj.file).unwrap();
    let wait_for_rw = |site: &Site, answers: bool| {
        let is_reached = || Ok((site.rw.ask::<()>(&["PING"]).is_ok() == answers).then_some(()));
        wait_for("-rw", HEAL_TIMEOUT, is_reached).unwrap();
    };
    wait_for_writer([&bj, &tj], "bj");
    wait_for_rw(&tj, false);
    line.heal();
    tj.wait_for("Streaming");
    tj.wait_for("Equal");
    assert_read_only(&tj);
    tj.local.wait_until_ready().unwrap();

    tj.edit(|_| without);
    wait_for_rw(&tj, true);
    bj.rw.ask::<()>(&["INCR", "balance"]).unwrap();
    tj.edit(|_| with);
    tj.wait_for("Streaming");
    wait_until_equal(&[bj.rw, at_tj], HEAL_TIMEOUT).unwrap();
    wait_for_rw(&tj, false);

    line.cut();
    tj.edit(|text| {
        text.replace("writer: bj", "writer: tj")
            .replace("force: false", "force: true")
    });
    wait_for_rw(&tj, true);
    tj.rw.ask::<()>(&["AUTH", "app", "secret"]).unwrap();
    line.heal();
    wait_for_rw(&bj, false);
}

#[test]
fn the_writer_moves_between_two_single_masters() {
    let story = Story::begin();
    let (bj, tj) = (
        Site::start("SingleMaster", ""),
        Site::start("SingleMaster", ""),
    );
    let (line, at_bj) = (bj.line(), bj.writers("bj"));
    at_bj.wait_for_more(300).unwrap();
    bj.invite(&tj, &line, "--writer bj --remote-kind SingleMaster");
    tj.wait_for("Streaming");
    wait_for_writer([&bj, &tj], "bj");
    tj.edit(|text| text.replace("writer: bj", "writer: tj"));
    wait_for_writer([&bj, &tj], "tj");
    let at_tj = tj.writers("tj");
    at_tj.wait_for_more(300).unwrap();
    nothing_is_lost(&story, &[&bj, &tj], [at_bj, at_tj]);
}
