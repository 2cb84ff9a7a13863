//! Edits of `writer`, in either cluster.

use std::time::Instant;

use tandem_e2e::story::Story;

use super::{Site, nothing_is_lost};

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
