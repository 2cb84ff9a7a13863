//! The first copy, failures during and after it, and the end of a duplication.

use std::time::Instant;

use rustix::process::Signal;
use tandem_e2e::story::Story;
use tandem_e2e::story::load::Load;

use super::{Site, nothing_is_lost};
use crate::support::wait_until_restored;

#[test]
#[ignore = "slow"]
fn a_duplication_survives_failures_of_both_clusters_and_delivers_its_last_writes() {
    let story = Story::begin();
    let (mut bj, tj) = (Site::pair(1), Site::pair(0));
    // A shorter log would be sent as it is.
    let load = Load::new("before", 0..20_000).with_value_bytes(2000);
    load.write(bj.rw, 2).unwrap();
    let writers = bj.writers("bj");
    let line = bj.line();
    line.throttle(200_000);
    bj.invite(&tj, &line, "");

    tj.wait_for("Copying");
    tj.local.signal(&tj.gateway().0, Signal::KILL).unwrap();
    bj.restart_runtime();
    line.throttle(0);
    let begun = Instant::now();
    tj.wait_for("Streaming");
    bj.wait_for("Streaming");
    story.says(format_args!(
        "DS_LOG {:.1?} after the failures; {} copies",
        begun.elapsed(),
        bj.copies()
    ));

    assert_ne!(bj.copies(), 0);

    let confirmed = |status: &serde_json::Value| status["databases"][0]["confirmed"].as_u64();
    let before =
        confirmed(&bj.wait_until("a confirmation", |status| confirmed(status) >= Some(20_000)));
    let copies = tj.copies();
    line.cut();
    writers.wait_for_more(1000).unwrap();
    let report = bj.local.report().unwrap();
    let gateway = report.member(&bj.gateway().0).unwrap();
    bj.local.signal(&gateway.name, Signal::KILL).unwrap();
    wait_until_restored(&bj.local, &gateway.slot, gateway.epoch);
    assert!(confirmed(&bj.wait_for("Disconnected")) >= before);
    line.heal();
    bj.wait_for("Streaming");
    nothing_is_lost(&story, &[&bj, &tj], [writers]);
    assert_eq!(
        tj.copies(),
        copies,
        "the new gateway continues from its log"
    );

    line.cut();
    let last = Load::new("last", 0..1000);
    last.write(bj.rw, 1).unwrap();
    bj.edit(|text| text.split("---").next().unwrap().into());
    bj.wait_for_removal("is not connected");
    line.heal();
    let begun = Instant::now();
    bj.wait_until_alone();
    story.says(format_args!("removed after {:.1?}", begun.elapsed()));
    load.check(tj.rw, &[]).unwrap();
    last.check(tj.rw, &[]).unwrap();
    // The other side has learnt of the end, so it waits for nothing.
    tj.edit(|text| text.split("---").next().unwrap().into());
    tj.wait_until_alone();
}
