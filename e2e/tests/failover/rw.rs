//! The clients of `-rw` write to one master at a time, and their abandoned requests overwrite no later writes.

use rustix::process::Signal;
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::local::{Member, Report};
use tandem_e2e::story::{IdClients, Local, Story, wait_until_equal};

use super::maintenance::start;
use super::support::{HEAL_TIMEOUT, pair, signal_all, target, wait_for_report, writer};

fn wait_until_rw_has_left(local: &Local, old: &Member) {
    wait_for("-rw at another master", HEAL_TIMEOUT, || {
        Ok(target(local, "rw").filter(|name| *name != old.name))
    })
    .unwrap();
}

fn move_twice(kind: &'static str, spec: &'static str) {
    let (local, edit) = start(kind, spec);
    let clients = IdClients::start(local.service("rw").unwrap(), "id");
    for _ in 0..2 {
        clients.wait_for_more(300).unwrap();
        let old = writer(&local);
        edit(&format!("fenced: [{}]", old.name));
        let is_stopped = |report: &Report| report.member(&old.name).unwrap().role == "stopped";
        wait_for_report(&local, "a stopped master", is_stopped);
        clients.wait_for_more(300).unwrap();
        edit("");
        wait_for_report(&local, "its return", |report| !is_stopped(report));
        local.wait_until_ready().unwrap();
    }
    clients.finish().assert_is_seamless();
}

#[test]
fn a_planned_move_duplicates_nothing_and_refuses_nothing() {
    let _story = Story::begin();
    move_twice("DoubleMaster", "replicasPerMaster: 1");
}

#[test]
#[ignore = "long"]
fn a_planned_move_waits_for_the_writes_that_come_through_the_hub() {
    let _story = Story::begin();
    move_twice("HubCluster", "members: [{name: a}, {name: b}]");
}

#[test]
#[ignore = "long"]
fn a_master_that_lost_rw_while_it_hung_runs_none_of_the_requests_in_its_sockets() {
    let _story = Story::begin();
    let local = pair();
    let (old, service) = (writer(&local), local.service("rw").unwrap());
    let status = old.instance().unwrap().status().unwrap();
    service.ask::<()>(&["RPUSH", "jobs", "1", "2"]).unwrap();
    let connect = |address| {
        let mut client = Client::connect(address).unwrap();
        client.ask(["PING"]).unwrap();
        client
    };
    // A real Service leaves connections open, and a frozen machine does not see that clients have closed theirs.
    let mut rw_port = old.instance().unwrap().address();
    rw_port.set_port(status.rw.map_or(rw_port.port(), |rw| rw.port));
    let mut stayed = connect(rw_port);
    let mut left = [(); 3].map(|()| connect(service.address()));
    wait_until_equal(&local.instances().unwrap(), HEAL_TIMEOUT).unwrap();

    // Suspend its replica too, so that no failover replaces it.
    let members = local.report().unwrap().members;
    let group: Vec<_> = members.iter().filter(|it| it.slot == old.slot).collect();
    signal_all(&group, Signal::STOP);
    let requests = ["SET order pending", "SET session token", "BRPOP jobs 1"];
    for (client, request) in left.iter_mut().zip(requests) {
        client.queue(request.split(' ').collect::<Vec<_>>());
        client.flush().unwrap();
    }
    stayed.queue(["LPOP", "jobs"]);
    stayed.flush().unwrap();
    drop(left);
    wait_until_rw_has_left(&local, &old);
    service.ask::<()>(&["SET", "order", "paid"]).unwrap();
    signal_all(&group, Signal::CONT);

    assert!(stayed.read().is_err(), "the former holder has answered");
    local.wait_until_ready().unwrap();
    wait_until_equal(&local.instances().unwrap(), HEAL_TIMEOUT).unwrap();
    let values: (String, Option<String>) = service.ask(&["MGET", "order", "session"]).unwrap();
    assert_eq!(values, ("paid".into(), None));
    assert_eq!(service.ask::<u64>(&["LLEN", "jobs"]).unwrap(), 2);
}
