//! The role that an instance assumes after a kill and restart.

mod pair;
mod promotion;

use super::support::{Client, Site, bulk, pair, primary_with_replica, until};
use std::process::{Child, Stdio};
use tandem_config::Config;
use tandem_node::process::start::Running;
use tandem_proto::Epoch;
use tandem_proto::status::Role;
use tandem_support::child;

/// Environment variable with the arguments of a child server, one per line.
const ARGUMENTS: &str = "TANDEM_TEST_SERVER";

/// A server in a process of its own, killed when dropped.
struct Process(Child);

impl Process {
    /// Runs the server until it is killed, if this is the child process. A test that calls [`Self::start`] calls this
    /// first.
    fn serve_if_child() {
        if child::is_child() {
            let arguments = std::env::var(ARGUMENTS).expect("the arguments of the server");
            let arguments: Vec<String> = arguments.lines().map(ToOwned::to_owned).collect();
            let config = Config::load(&arguments).expect("a configuration");
            let running = Running::start(config).expect("the server starts");
            running.wait().expect("waits");
            panic!("the server stopped before it was killed");
        }
    }

    fn start(site: &Site) -> Self {
        let child = child::command()
            .env(ARGUMENTS, site.arguments().join("\n"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("starts");
        let port = site.port;
        until("it answers", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        Self(child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
fn a_killed_primary_resumes_its_role_under_a_new_incarnation() {
    Process::serve_if_child();
    let mut site = Site::prepare(&["--server-id", "1", "--appendfsync", "always"]);
    let mut acknowledged = 0;
    let mut incarnations = Vec::new();
    for _ in 0..3 {
        let process = Process::start(&site);
        let mut client = Client::connect(site.port);
        for _ in 0..50 {
            acknowledged += 1;
            assert_eq!(client.integer(&["INCR", "n"]), acknowledged);
        }
        let status = super::support::status(&mut client);
        assert!(status.writable && status.role == Role::Primary);
        assert_eq!(status.epoch, Epoch(1));
        incarnations.extend(status.incarnation);
        drop(process);
    }
    incarnations.dedup();
    assert_eq!(incarnations.len(), 3, "each start has a new incarnation");
    site.begin();
    assert_eq!(site.client().call(&["GET", "n"]), bulk("150"));
}

#[test]
fn a_killed_master_of_a_pair_resumes_and_is_linked_again() {
    Process::serve_if_child();
    let (one, mut two) = pair(&[]);
    one.client().ok(&["SET", "a", "1"]);
    two.end();
    let process = Process::start(&two);
    drop(process);
    one.client().ok(&["SET", "b", "2"]);
    two.begin();
    assert!(two.status().writable);
    two.client().ok(&["SET", "c", "3"]);
    super::support::converged(&one, &two);
}

#[test]
fn a_primary_whose_role_was_claimed_meanwhile_waits() {
    let (mut primary, replica) = primary_with_replica(&["--hz", "50"]);
    primary.client().ok(&["SET", "k", "v"]);
    primary.wait_for_stored(&replica.status().instance_id);
    primary.end();
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    primary.begin();
    let status = primary.status();
    assert!(
        !status.writable && status.role == Role::Waiting,
        "{status:?}"
    );
    let refusal = primary.client().error(&["SET", "k", "w"]);
    assert!(refusal.starts_with("READONLY") && refusal.contains("waits for its role"));
    assert_eq!(
        primary.client().call(&["GET", "k"]),
        bulk("v"),
        "the instance serves its data"
    );
    primary.restart();
    assert!(
        !primary.status().writable,
        "a second restart does not claim the role either"
    );
    primary.follow(&replica);
    super::support::wait_for_link(&primary);
}

/// Simulates a full disk by linking the temporary file of the identity to `/dev/full`.
#[cfg(target_os = "linux")]
#[test]
fn a_primary_that_cannot_store_its_role_serves_reads_and_resumes_when_space_is_freed() {
    let mut site = Site::start(&[]);
    site.client().ok(&["SET", "k", "v"]);
    site.end();
    let new = site.directory().join("instance.new");
    drop(std::fs::remove_file(&new));
    std::os::unix::fs::symlink("/dev/full", &new).expect("a full disk");
    site.begin();
    let status = site.status();
    assert!(!status.writable, "{status:?}");
    let mut client = site.client();
    client.fails_with(&["SET", "k", "w"], "READONLY");
    assert_eq!(client.call(&["GET", "k"]), bulk("v"));
    std::fs::remove_file(&new).expect("space");
    until("it writes again", || site.status().writable);
    client.ok(&["SET", "k", "w"]);
}

#[test]
fn a_primary_resumes_when_no_other_instance_is_reachable() {
    let (mut primary, mut replica) = primary_with_replica(&["--hz", "50"]);
    primary.client().ok(&["SET", "k", "v"]);
    replica.end();
    primary.restart();
    assert!(primary.status().writable);
    primary.client().ok(&["SET", "k", "w"]);
}

#[test]
fn a_promotion_collects_from_live_instances_and_skips_dead_ones() {
    let (primary, replica) = primary_with_replica(&[]);
    primary.client().ok(&["SET", "k", "v"]);
    replica.client().wait_for_value("k", "v");
    let mut ended = Site::start(&["--boot-role", "waiting", "--server-id", "1"]);
    ended.end();
    let address = |site: &Site| format!("127.0.0.1:{}", site.port);
    let begun = std::time::Instant::now();
    let timeout = "60000";
    let answer = replica.client().text(&[
        "TANDEM",
        "PROMOTE",
        "9",
        "FROM",
        &address(&ended),
        "FROM",
        &address(&primary),
        "TIMEOUT",
        timeout,
    ]);
    assert!(answer.contains("\"epoch\":9"), "{answer}");
    assert!(begun.elapsed().as_secs() < 30, "{:?}", begun.elapsed());
    replica.client().ok(&["SET", "k", "w"]);
}

#[test]
fn an_instance_started_by_an_operator_waits() {
    let mut site = Site::start(&["--boot-role", "waiting", "--server-id", "1"]);
    assert_eq!(site.status().role, Role::Waiting);
    let mut client = site.client();
    assert!(
        client
            .text(&["TANDEM", "PROMOTE", "5"])
            .contains("\"epoch\":5")
    );
    client.ok(&["SET", "k", "v"]);
    site.restart();
    assert!(!site.status().writable);
    assert_eq!(site.client().call(&["GET", "k"]), bulk("v"));
}
