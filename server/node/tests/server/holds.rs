//! Background tasks that are held and stepped.

use crate::support::{
    Site, assert_error, converged, primary_with_replica, until, wait_for_replica,
};
use tandem_instance::base::background::Task;
use tandem_proto::status::LinkState;

/// Lets the maintenance thread run all its other tasks, including those of each second.
fn let_a_second_pass(site: &Site) {
    site.hold("heartbeat").step().expect("a step");
}

/// Writes a few segments of log.
fn write_segments(site: &Site) {
    let value = "x".repeat(1 << 20);
    for key in 0..6 {
        site.client().ok(&["SET", &key.to_string(), &value]);
    }
}

#[test]
fn an_expired_key_stays_until_the_next_step() {
    let site = Site::start(&["--hz", "100"]);
    let mut expiry = site.hold("expiry");
    site.client().ok(&["SET", "k", "v", "PX", "1"]);
    let_a_second_pass(&site);
    assert_eq!(site.number("stats", "expired_keys"), 0);
    // On a busy machine, a round can run out of time before it finds the key.
    until("a step removes the key", || {
        expiry.step().expect("a step");
        site.number("stats", "expired_keys") == 1
    });
}

#[test]
fn a_log_outgrows_its_limit_until_a_checkpoint_and_a_purge_have_run() {
    let site = Site::start(&["--binlog-file-size", "1mb", "--binlog-size-max", "2mb"]);
    let mut checkpoint = site.hold("checkpoint");
    let mut purge = site.hold("purge");
    let first = site.directory().join("db0/log/log.0000000001");
    write_segments(&site);
    purge.step().expect("a step");
    assert!(first.exists(), "recovery needs it");
    checkpoint.step().expect("a step");
    let_a_second_pass(&site);
    assert!(first.exists(), "the purge is held");
    purge.step().expect("a step");
    assert!(!first.exists());
}

#[test]
fn runs_pile_up_until_the_compaction_is_released() {
    let site = Site::start(&[]);
    let compaction = site.hold("compaction");
    let mut client = site.client();
    for round in 0..20 {
        client.ok(&["SET", "k", &round.to_string()]);
        client.ok(&["DEBUG", "CHECKPOINT"]);
    }
    let runs = || site.number("all", "table_runs");
    let_a_second_pass(&site);
    assert_eq!(runs(), 20);
    drop(compaction);
    until("the runs are merged", || runs() < 20);
}

#[test]
fn a_replica_connects_only_when_its_dial_is_stepped() {
    let (mut primary, replica) = primary_with_replica(&[]);
    let mut dial = replica.hold("dial");
    primary.restart();
    primary.client().ok(&["SET", "k", "v"]);
    let_a_second_pass(&replica);
    assert_eq!(replica.status().links[0].state, LinkState::Connecting);
    assert_eq!(replica.client().integer(&["EXISTS", "k"]), 0);
    dial.step().expect("a step");
    wait_for_replica(&primary, &replica);
    converged(&primary, &replica);
}

#[test]
fn a_step_that_another_client_withdraws_is_an_error() {
    let site = Site::start(&[]);
    let mut stepping = site.client();
    // Without a link, the task has no work.
    stepping.ask_line("DEBUG STEP dial");
    until("the step is allowed", || site.is_stepping(Task::Dial));
    site.client().ok(&["DEBUG", "RELEASE", "dial"]);
    assert_error(&stepping.reply(), "ERR another client");
}

#[test]
fn an_unknown_task_is_refused_with_the_known_ones() {
    let site = Site::start(&[]);
    let refusal = "ERR unknown task; use one of audit, checkpoint, compaction, dial, eviction, expiry, full-resync, \
                   heartbeat, merge, purge, scrub, unload";
    site.client().expect(&[
        ("DEBUG HOLD sweep", refusal),
        ("DEBUG STEP sweep", refusal),
        ("DEBUG RELEASE sweep", refusal),
        ("DEBUG RELEASE Purge", "OK"),
    ]);
}

/// Returns a number of a task in `DEBUG TASKS`.
fn progress(site: &Site, task: &str, field: &str) -> u64 {
    let text = site.client().text(&["DEBUG", "TASKS"]);
    let line = text
        .lines()
        .find_map(|it| it.strip_prefix(&format!("{task}:")));
    let mut fields = line.expect("the task").split(',');
    let value = fields.find_map(|it| it.strip_prefix(&format!("{field}=")));
    value.expect("the field").parse().expect("a number")
}

#[test]
fn an_audit_compares_nothing_until_its_step() {
    let (primary, replica) = primary_with_replica(&[]);
    let mut audit = primary.hold("audit");
    primary.client().ok(&["SET", "k", "v"]);
    converged(&primary, &replica);
    primary
        .client()
        .ok(&["CONFIG", "SET", "audit-rate", "1000000"]);
    let_a_second_pass(&primary);
    assert_eq!(progress(&primary, "audit", "held"), 1);
    assert_eq!(progress(&primary, "audit", "rate"), 1_000_000);
    assert_eq!(progress(&primary, "audit", "bytes"), 0);
    audit.step().expect("a step");
    assert_eq!(progress(&primary, "audit", "steps"), 1);
    assert!(progress(&primary, "audit", "bytes") > 0);
}

#[test]
fn a_scrub_reads_nothing_until_its_step() {
    let site = Site::start(&[]);
    let mut scrub = site.hold("scrub");
    write_segments(&site);
    site.client().ok(&["SAVE"]);
    let before = progress(&site, "scrub", "bytes");
    let_a_second_pass(&site);
    assert_eq!(progress(&site, "scrub", "bytes"), before);
    until("a step reads a file", || {
        scrub.step().expect("a step");
        progress(&site, "scrub", "bytes") > before
    });
}
