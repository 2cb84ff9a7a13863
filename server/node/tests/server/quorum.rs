//! Quorum mode without an operator.

use crate::feed::Tap;
use crate::support::{Client, Site, TIMEOUT, assert_error, converged, until};
use std::sync::Arc;
use tandem_instance::base::machine::{Clocks, Machine, SystemClocks};
use tandem_merge::steady::Reading;
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::Charter;
use tandem_proto::value::Value;
use tandem_proto::{Epoch, StoredDatabase};
use tandem_support::client::wait_for;

pub(crate) const PAUSED: &[&str] = &["--election-timeout", "0"];

/// A `quorum-timeout` that outlasts the stalls of a busy machine.
pub(crate) const PATIENT: &[&str] = &["--quorum-timeout", "15000"];
/// A `quorum-timeout` for the tests that wait for it. A stall of the machine can exceed it.
pub(crate) const IMPATIENT: &[&str] = &["--quorum-timeout", "1500"];
/// For a test that holds syncs. With `everysec`, an idle group begins to rest, and its next writes need a sync.
pub(crate) const NEVER_RESTING: &[&str] = &["--appendfsync", "no"];

/// Starts three [`PATIENT`] voters whose elections are paused. The first is the primary.
pub(crate) fn group(words: &[&str]) -> [Site; 3] {
    group_on(words, &Default::default())
}

/// Like [`group`], with a separate machine for each voter.
pub(crate) fn group_on(words: &[&str], machines: &[Machine; 3]) -> [Site; 3] {
    start_voters(&[PATIENT, words].concat(), machines)
}

/// Like [`group_on`], without a `quorum-timeout`.
pub(crate) fn start_voters(words: &[&str], machines: &[Machine; 3]) -> [Site; 3] {
    let words = [PAUSED, words].concat();
    let mut sites = [(); 3].map(|()| Site::prepare(&words));
    list_voters(&mut sites);
    let primary = format!("127.0.0.1:{}", sites[0].port);
    begin_voters(sites, &primary, machines)
}

/// Starts prepared voters. The others follow the first one, which they reach at `primary`.
pub(crate) fn begin_voters(
    mut sites: [Site; 3],
    primary: &str,
    machines: &[Machine; 3],
) -> [Site; 3] {
    for (at, site) in sites.iter_mut().enumerate() {
        if at > 0 {
            site.configure(&["--replicaof", primary]);
        }
        site.begin_on(machines[at].clone());
    }
    let is_formed = wait_for("all voters have the charter", 2 * TIMEOUT, || {
        let statuses = sites.each_ref().map(Site::status);
        let is_bound = |status: &InstanceStatus| status.charter().is_some_and(Charter::is_binding);
        anyhow::ensure!(statuses.iter().all(is_bound), "{statuses:?}");
        Ok(Some(()))
    });
    is_formed.expect("the wait ends");
    await_voters(&sites[0], 3);
    sites
}

/// Makes these instances the voters of one group at their next start.
pub(crate) fn list_voters(sites: &mut [Site]) {
    let voters: Vec<_> = sites
        .iter()
        .map(|it| format!("127.0.0.1:{}", it.port))
        .collect();
    for site in sites {
        site.configure(&["--sync-voters", &voters.join(" ")]);
    }
}

pub(crate) fn await_voters(primary: &Site, count: usize) {
    until("the voters are in sync", || {
        let status = primary.status();
        status.writable && status.leader().is_some_and(|it| it.in_sync.len() == count)
    });
}

fn set(site: &Site, key: &str) {
    site.client().ok(&["SET", key, "1"]);
}

pub(crate) fn cut_links(site: &Site, ms: &str) {
    site.client().ok(&["DEBUG", "CUT-LINKS", ms]);
}

/// Promotes a voter. It refuses while the others are slow to answer.
pub(crate) fn promote(site: &Site) {
    until("a majority answers the candidate", || {
        let reply = site.client().line("REPLICAOF NO ONE");
        if reply.contains("instances in sync-voters answer")
            || reply.contains("leads to this instance")
            || reply.contains("1 of 3 voters have answered")
        {
            return false;
        }
        assert_eq!(reply, "OK");
        true
    });
}

/// Makes a primary that has lost its majority give up soon.
pub(crate) fn shorten_timeout(primary: &Site) {
    primary
        .client()
        .ok(&["CONFIG", "SET", "quorum-timeout", "1500"]);
}

/// Cuts the primary off, and runs commands before it can notice that. Their replies follow a number and an `OK`.
///
/// After a stall, commands on data wait for a new lease, which a cut would prevent. `DBSIZE` therefore holds the cut
/// back until a turn in which they run.
pub(crate) fn send_alone(primary: &Site, lines: &str) -> Client {
    let mut client = primary.client();
    client.send(format!("DBSIZE\r\nDEBUG CUT-LINKS 60000\r\n{lines}\r\n").as_bytes());
    until("the links are cut", || {
        primary.status().receivers.is_empty()
    });
    client
}

/// Leaves a write on the primary that no voter has, and waits until the primary gives up on it.
pub(crate) fn write_alone(primary: &Site, lines: &str) {
    let mut client = send_alone(primary, lines);
    shorten_timeout(primary);
    // The earlier replies wait with that to the write.
    assert_error(&client.reply(), "UNCERTAIN");
    assert_eq!(client.next_reply(), None);
}

pub(crate) fn set_aside(site: &Site) -> String {
    let files = std::fs::read_dir(site.directory().join("db0/set-aside"));
    let read = |file: std::io::Result<std::fs::DirEntry>| std::fs::read_to_string(file?.path());
    let text = files.and_then(|files| files.map(read).collect());
    text.expect("files with the records that were set aside")
}

#[test]
fn a_primary_without_a_majority_shows_nothing_and_refuses_until_it_has_one() {
    let [primary, _second, mut third] = group(&["--notify-keyspace-events", "KA"]);
    third.end();
    set(&primary, "confirmed");
    let (mut subscriber, mut blocked) = (primary.client(), primary.client());
    subscriber.call(&["PSUBSCRIBE", "__keyspace@0__:*"]);
    blocked.ask(&["BLPOP", "jobs", "0"]);
    primary.wait_for_blocked(1);

    write_alone(&primary, "RPUSH jobs job");
    assert_eq!(subscriber.next_reply(), None);
    assert_error(&blocked.reply(), "UNCERTAIN");
    let mut client = primary.client();
    client.fails_with(&["SET", "refused", "1"], "NOREPLICAS");
    client.fails_with(&["GET", "confirmed"], "MASTERDOWN");
    client.fails_with(&["ACL", "SETUSER", "u"], "NOREPLICAS");
    assert_eq!(client.text(&["PING"]), "PONG");
    assert!(primary.status().leader().unwrap().has_lost_majority);

    cut_links(&primary, "1");
    until("reads work again", || {
        client.call(&["EXISTS", "confirmed", "refused"]) == Value::Integer(1)
    });
}

/// Under load, one of the two replicas gets its records later, in batches.
#[test]
fn either_replica_can_end_under_load_and_the_other_has_all_writes() {
    for ended in [1, 2] {
        let mut sites = group(&[]);
        let mut client = sites[0].client();
        for count in 1..=600 {
            match count {
                200 => assert_eq!(client.call(&["WAIT", "2", "0"]), Value::Integer(2)),
                400 => sites[ended].end(),
                _ => {}
            }
            assert_eq!(client.call(&["INCR", "count"]), Value::Integer(count));
        }
        converged(&sites[0], &sites[3 - ended]);
    }
}

#[test]
fn writes_that_no_majority_had_are_set_aside_without_a_full_resync() {
    let [mut old, new, third] = group(&[]);
    let mut client = old.client();
    client.expect(&[
        ("INCRBY id 5", "5"),
        ("RPUSH jobs a b", "2"),
        ("SAVE", "OK"),
        ("INCR id", "6"),
    ]);
    write_alone(
        &old,
        "INCRBY id 100\r\nLPOP jobs\r\nSET lock old\r\nSELECT 3\r\nSET other 1",
    );
    old.end();

    promote(&new);
    let mut client = new.client();
    client.expect(&[("INCR id", "7"), ("SET lock new NX", "OK")]);
    old.begin();
    await_voters(&new, 3);
    for _ in 0..2 {
        converged(&new, &old);
        let expected = [
            ("GET id", "7"),
            ("LLEN jobs", "2"),
            ("GET lock", "new"),
            ("SELECT 3", "OK"),
            ("DBSIZE", "0"),
        ];
        old.tool().expect(&expected);
        new.client().expect(&expected);
        assert_eq!(old.status().links[0].full_resyncs, 0);
        old.restart();
    }
    assert!(
        set_aside(&old).contains("\"lock\" set \"old\""),
        "{}",
        set_aside(&old)
    );
    converged(&new, &third);
}

#[test]
fn such_writes_in_a_checkpoint_are_discarded_by_a_full_resync() {
    let [mut old, new, _third] = group(&[]);
    set(&old, "kept");
    write_alone(&old, "SET lost 1");
    assert!(old.database(StoredDatabase(0)).checkpoint().unwrap());
    old.end();
    promote(&new);
    old.begin();
    await_voters(&new, 3);
    assert_eq!(old.tool().integer(&["EXISTS", "kept", "lost"]), 1);
    assert_eq!(new.client().integer(&["EXISTS", "kept", "lost"]), 1);
    assert!(set_aside(&old).contains("\"lost\" set \"1\""));
}

#[test]
fn a_promotion_collects_a_write_that_only_another_replica_has() {
    let [mut old, lagging, _third] = group(&[]);
    cut_links(&lagging, "1000");
    set(&old, "acknowledged");
    old.end();
    promote(&lagging);
    assert_eq!(lagging.client().integer(&["EXISTS", "acknowledged"]), 1);
}

#[test]
fn empty_voters_in_a_full_resync_can_replace_their_primary() {
    let source = Site::start(&[]);
    let mut client = source.client();
    for key in 0..200 {
        let value: String = (0..1000).map(|_| fastrand::alphanumeric()).collect();
        client.ok(&["SET", &key.to_string(), &value]);
    }
    let Value::Bulk(backup) = client.call(&["TANDEM", "BACKUP", "0"]) else {
        panic!("a backup");
    };
    let [mut old, second, third] = group(&["--throttle-bytes-per-second", "1000"]);
    let mut restoring = old.client();
    restoring.ask(&[&b"TANDEM"[..], b"RESTORE", b"0", b"0", &backup]);
    until("both voters resync", || {
        second.database(StoredDatabase(0)).is_resyncing()
            && third.database(StoredDatabase(0)).is_resyncing()
    });
    second
        .client()
        .fails_saying(&["TANDEM", "BACKUP", "0"], "has not received all data");
    old.end();
    promote(&second);
    set(&second, "acknowledged");
}

#[test]
fn an_instance_that_has_lost_its_disk_does_not_make_a_majority() {
    let [mut old, mut lagging, mut wiped] = group(&[]);
    lagging.end();
    set(&old, "acknowledged");
    old.end();
    wiped.end();
    std::fs::remove_dir_all(wiped.directory()).unwrap();
    wiped.begin();
    lagging.begin();
    lagging
        .client()
        .fails_with(&["REPLICAOF", "NO", "ONE"], "NOREPLICAS");

    old.begin();
    await_voters(&old, 3);
    assert_eq!(old.status().epoch, Epoch(1));
    converged(&old, &wiped);
    assert_eq!(wiped.client().integer(&["EXISTS", "acknowledged"]), 1);
}

/// The real clocks, after this number of power failures.
pub(crate) struct Boot(pub(crate) u32);

impl Clocks for Boot {
    fn read(&self) -> Reading {
        SystemClocks.read()
    }

    fn boot_id(&self) -> String {
        self.0.to_string()
    }
}

#[test]
fn a_voter_whose_machine_has_crashed_counts_only_if_it_synced_its_writes() {
    for (policy, is_promoted) in [("everysec", false), ("always", true)] {
        let [mut old, new, mut crashed] = group(&["--appendfsync", policy]);
        set(&old, "acknowledged");
        old.end();
        let file = crashed.directory().join("quorum.json");
        let before_shutdown = std::fs::read(&file).unwrap();
        crashed.end();
        std::fs::write(&file, before_shutdown).unwrap();
        crashed.begin_on(Machine {
            clocks: Arc::new(Boot(1)),
            ..Machine::default()
        });
        let reply = new.client().call(&["REPLICAOF", "NO", "ONE"]);
        assert_eq!(
            !matches!(reply, Value::Error(_)),
            is_promoted,
            "{policy}: {reply:?}"
        );
    }
}

#[test]
fn a_planned_failover_leaves_no_write_in_doubt() {
    let [old, new, _third] = group(&[]);
    let count = |mut client: Client| {
        let replies = std::iter::from_fn(|| {
            client.try_ask_line("INCR id").ok()?;
            client.next_reply()
        });
        let ids = replies.map_while(|reply| match reply {
            Value::Integer(id) => Some(id),
            other => {
                assert_error(&other, "READONLY");
                None
            }
        });
        ids.last()
    };
    let writers = [old.client(), old.client(), old.tool(), old.tool()]
        .map(|it| std::thread::spawn(move || count(it)));
    until("ids are handed out", || {
        old.client().integer(&["INCR", "id"]) > 100
    });
    promote(&new);
    let last = writers
        .map(|it| it.join().unwrap())
        .into_iter()
        .max()
        .flatten();
    assert_eq!(Some(new.client().integer(&["INCRBY", "id", "0"])), last);

    await_voters(&new, 3);
    new.client()
        .ok(&["FAILOVER", "TO", "127.0.0.1", &old.port_text()]);
    await_voters(&old, 3);
    assert_eq!(Some(old.client().integer(&["INCRBY", "id", "0"])), last);
}

/// Starts three instances and gives them their roles as an operator would. The first is the primary.
fn managed_group() -> [Site; 3] {
    let sites = [(); 3].map(|()| {
        Site::start(&[
            "--boot-role",
            "resume",
            "--server-id",
            "1",
            "--quorum-timeout",
            "15000",
        ])
    });
    let ids = sites.each_ref().map(|it| it.status().instance_id).join(",");
    let [_, second, third] = sites.each_ref().map(|it| format!("127.0.0.1:{}", it.port));
    let lead = [
        "TANDEM", "QUORUM", "LEAD", "1", "1", &ids, "1000", &second, &third,
    ];
    sites[0].client().text(&lead);
    for replica in &sites[1..] {
        replica
            .client()
            .ok(&["TANDEM", "FOLLOW", "1", "127.0.0.1", &sites[0].port_text()]);
    }
    await_voters(&sites[0], 3);
    sites
}

#[test]
fn a_managed_primary_resumes_after_a_restart_without_its_operator() {
    let [mut primary, _second, mut third] = managed_group();
    set(&primary, "before");
    until("the primary knows its replicas", || {
        primary.status().siblings.len() == 2
    });
    third.end();
    primary.restart();
    await_voters(&primary, 2);
    set(&primary, "after");
    assert_eq!(primary.client().integer(&["DBSIZE"]), 2);
    assert_eq!(
        primary.client().info("replication", "quorum_term").unwrap(),
        "1.1"
    );
}

#[test]
fn an_instance_outside_the_quorum_receives_only_committed_writes() {
    let [primary, mut second, mut third] = managed_group();
    let other = Site::start(&["--server-id", "2"]);
    primary
        .client()
        .ok(&["TANDEM", "PEERS", "127.0.0.1", &other.port_text(), "2"]);
    other
        .client()
        .ok(&["TANDEM", "PEERS", "127.0.0.1", &primary.port_text(), "1"]);
    set(&primary, "committed");
    converged(&primary, &other);
    second.end();
    third.end();
    // Unlike a client's write, this one is made even if the primary has noticed that it is alone.
    let database = primary.database(StoredDatabase(0));
    let receipt = database.append_heartbeat(0, false, &[]).unwrap();
    database.flush(receipt.lsn).unwrap();
    shorten_timeout(&primary);
    until("the primary gives up", || {
        primary.status().leader().unwrap().has_lost_majority
    });
    assert!(!other.status().has_writes_of(&primary.status()));
    second.begin();
    until("the record arrives", || {
        other.status().has_writes_of(&primary.status())
    });
}

#[test]
fn a_group_is_founded_once_by_all_its_instances() {
    let mut sites = [(); 3].map(|()| Site::prepare(PAUSED));
    list_voters(&mut sites);
    let [first, second, third] = &mut sites;
    second.begin();
    third.begin();
    second
        .client()
        .fails_with(&["REPLICAOF", "NO", "ONE"], "NOREPLICAS 2 of the 3");
    first.begin();
    await_voters(first, 3);
}

#[test]
fn a_delayed_promotion_does_not_bring_back_earlier_voters() {
    let [mut primary, second, mut third] = managed_group();
    let ids = primary.status().leader().unwrap().voters.current.join(",");
    primary.client().ok(&[
        "TANDEM",
        "QUORUM",
        "VOTERS",
        "1",
        "2",
        &format!("{ids},d,e"),
    ]);
    third.end();
    primary.restart();
    let address = format!("127.0.0.1:{}", second.port);
    let reply = primary
        .client()
        .call(&["TANDEM", "QUORUM", "LEAD", "1", "1", &ids, "1000", &address]);
    assert_error(&reply, "ERR version 1 of the voters is outdated");
}

#[test]
fn a_follower_takes_no_records_from_a_former_primary() {
    let [mut old, new, follower] = group(&[]);
    set(&old, "kept");
    write_alone(&old, "SET lost 1");
    old.client().ok(&["TANDEM", "DEMOTE", "1"]);
    old.end();
    promote(&new);
    await_voters(&new, 2);
    // The former primary must keep its unconfirmed write, so it must not follow the new one. It restarts on a port
    // that the new primary does not know, and without `sync-voters`, so that it does not look for a primary itself.
    old.configure(&["--sync-voters", ""]);
    old.port = crate::support::free_port();
    old.begin();
    follower.collect_from(&old);
    assert_eq!(follower.client().integer(&["EXISTS", "kept", "lost"]), 1);
}

#[test]
fn a_follower_receives_no_write_that_a_majority_lacks() {
    let [primary, _second, _third] = group(&["--repl-timeout", "2"]);
    let mut tap = Tap::follow(&primary);
    set(&primary, "confirmed");
    assert_eq!(tap.commands(2), ["SELECT 0", "SET confirmed 1"]);
    write_alone(&primary, "SET alone 1");
    assert_eq!(tap.next_command(), None);
}

#[test]
fn a_promotion_inside_a_transaction_is_refused() {
    let [primary, replica, _third] = group(&[]);
    let mut client = replica.client();
    client.expect(&[("MULTI", "OK"), ("REPLICAOF NO ONE", "QUEUED")]);
    let refusal = client.line("EXEC");
    assert!(refusal.contains("outside of a transaction"), "{refusal}");
    set(&primary, "after");
}
