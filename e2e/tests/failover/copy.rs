//! A copy of the data directories never joins its original, and the original does not notice it.

use std::path::Path;

use tandem_e2e::client::wait_for;
use tandem_e2e::story::local::copy_directory;
use tandem_e2e::story::server::Server;
use tandem_e2e::story::{Local, Story, ports, wait_until_equal};
use tandem_proto::status::{LinkKind, LinkState, Role};

use super::support::{HEAL_TIMEOUT, pair};

/// Waits until all instances have the same data, and returns the keys.
fn keys(local: &Local) -> Vec<String> {
    let instances = local.instances().unwrap();
    wait_until_equal(&instances, HEAL_TIMEOUT).unwrap();
    let mut keys: Vec<String> = instances[0].ask(&["KEYS", "*"]).unwrap();
    keys.sort();
    keys
}

fn write(local: &Local, key: &str) {
    let rw = local.service("rw").unwrap();
    let set = || rw.ask::<()>(&["SET", key, "1"]).map(Some);
    wait_for("a write", HEAL_TIMEOUT, set).unwrap();
}

#[test]
fn a_copied_directory_runs_beside_its_original() {
    let _story = Story::begin();
    let original = pair();
    write(&original, "both");
    assert_eq!(keys(&original), ["both"]);
    let processes = original.server_processes();

    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../e2e/examples/double-master.yaml");
    let copy = original.start_copy(&manifest).unwrap();
    let started = || Ok((copy.server_processes().len() == processes.len()).then_some(()));
    wait_for("the instances of the copy", HEAL_TIMEOUT, started).unwrap();
    copy.wait_until_ready().unwrap();
    write(&original, "original");
    write(&copy, "copy");
    assert_eq!(keys(&original), ["both", "original"]);
    assert_eq!(keys(&copy), ["both", "copy"]);
    assert_eq!(original.server_processes(), processes);
}

/// Starts a server again as its pod would in this deployment.
fn start_in(server: &mut Server, deployment: &str) {
    server.run_under(&["env", &format!("TANDEM_DEPLOYMENT={deployment}")]);
    server.set_option("boot-role", "resume");
    server.start_again().unwrap();
}

/// Returns a server, not started yet, with a copy of the data of a stopped one.
fn copy_of(original: &Server) -> Server {
    let copy = Server::prepare(ports::free().unwrap(), &[]).unwrap();
    copy_directory(&original.data(), &copy.data()).unwrap();
    copy
}

#[test]
fn a_volume_resumes_its_links_only_in_its_own_deployment() {
    let _story = Story::begin();
    let [a, mut b] = ["1", "2"].map(|id| Server::start(&[("server-id", id)]).unwrap());
    let link = |from: &Server, to: &Server, id: &str| {
        let words = ["TANDEM", "PEERS", "127.0.0.1", &to.port().to_string(), id];
        from.instance().ask::<()>(&words).unwrap();
    };
    let wait_for_peer = |server: &Server, state| {
        let instance = server.instance();
        instance.wait_for_links(LinkKind::Peer, state, 1).unwrap();
    };
    let promote = |server: &Server| {
        server
            .instance()
            .ask::<()>(&["SLAVEOF", "NO", "ONE"])
            .unwrap();
    };
    let waits = |server: &Server| {
        let status = server.instance().status().unwrap();
        assert_eq!((status.role, status.links), (Role::Waiting, Vec::new()));
    };
    link(&a, &b, "2");
    link(&b, &a, "1");
    wait_for_peer(&b, LinkState::Streaming);
    b.stop().unwrap();

    // A volume without a deployment name, from an older release, may be a copy. It joins only on command.
    start_in(&mut b, "shop/dm");
    waits(&b);
    promote(&b);
    link(&b, &a, "1");
    wait_for_peer(&b, LinkState::Streaming);
    b.stop().unwrap();

    let mut copy = copy_of(&b);
    start_in(&mut copy, "staging/dm");
    waits(&copy);
    // They also stay apart when one of them gets a former address of the other.
    promote(&copy);
    link(&copy, &a, "1");
    link(&a, &copy, "2");
    wait_for_peer(&copy, LinkState::Refused);
    wait_for_peer(&a, LinkState::Refused);
    copy.kill();

    let mut restored = copy_of(&b);
    start_in(&mut restored, "shop/dm");
    wait_for_peer(&restored, LinkState::Streaming);
}

#[test]
fn an_instance_of_an_operator_does_not_start_with_an_empty_secret() {
    for variable in ["TANDEM_PASSWORD=", "TANDEM_LINK_SECRET="] {
        let mut server = Server::prepare(ports::free().unwrap(), &[]).unwrap();
        server.run_under(&["env", "TANDEM_DEPLOYMENT=shop/dm", variable]);
        let output = server.run_to_its_end().unwrap();
        assert!(output.contains("restore its Secret"), "{output}");
    }
}
