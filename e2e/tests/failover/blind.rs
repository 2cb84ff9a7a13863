//! Instances that lock the controller out keep running, and those that hang are restarted.

use rustix::process::Signal;
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::local::{Member, Report};
use tandem_e2e::story::{Local, Story};
use tandem_proto::value::Value;

use super::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, signal_all, wait_for_report, write_manifest};

fn start(directory: &ScratchDirectory, replicas: u8) -> Local {
    let spec = format!(
        "replicas: {replicas}, auth: {{enabled: false}}, \
         failover: {{probeIntervalMs: 100, hangTimeoutMs: 300, linkTimeoutMs: 300, restartHungMs: 1000}}"
    );
    let manifest = write_manifest(directory, "SingleMaster", &spec);
    Local::start_file(&manifest, TIMEOUT_FACTOR).unwrap()
}

#[test]
fn instances_that_refuse_the_controller_keep_their_processes_and_their_clients() {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None).unwrap();
    let local = start(&directory, 2);
    let before = local.report().unwrap();
    let rw = local.service("rw").unwrap();
    let connect = |member: &Member| Client::connect(member.instance().unwrap().address()).unwrap();
    let mut administrators: Vec<Client> = before.members.iter().map(connect).collect();
    for client in &mut administrators {
        client.ask(["CONFIG", "SET", "requirepass", "new"]).unwrap();
        client.ask(["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    }

    // This takes longer than `restartHungMs`.
    wait_for("the report of the controller", HEAL_TIMEOUT, || {
        Ok((local.output().contains("The operator cannot reach")).then_some(()))
    })
    .unwrap();
    let mut client = Client::connect(rw.address()).unwrap();
    client.ask(["AUTH", "new"]).unwrap();
    assert_eq!(client.ask(["INCR", "n"]).unwrap(), Value::Integer(1));

    for client in &mut administrators {
        client.ask(["CONFIG", "SET", "requirepass", ""]).unwrap();
    }
    let after = local.wait_until_ready().unwrap();
    let processes = |report: &Report| -> Vec<_> {
        let members = report.members.iter();
        members.map(|it| (it.pid, it.epoch)).collect()
    };
    assert_eq!(processes(&after), processes(&before));
}

#[test]
#[ignore = "long"]
fn instances_that_all_hang_are_restarted_even_if_there_is_only_one() {
    let _story = Story::begin();
    for replicas in [0, 2] {
        let directory = ScratchDirectory::new(None).unwrap();
        let local = start(&directory, replicas);
        let rw = local.service("rw").unwrap();
        rw.ask::<()>(&["SET", "key", "kept"]).unwrap();
        let before = local.report().unwrap().members;
        signal_all(&before.iter().collect::<Vec<_>>(), Signal::STOP);

        wait_for_report(&local, "new processes", |report| {
            let mut both = report.members.iter().zip(&before);
            report.is("Ready") && both.all(|(new, old)| new.pid != old.pid)
        });
        local.wait_until_ready().unwrap();
        assert_eq!(rw.ask::<String>(&["GET", "key"]).unwrap(), "kept");
    }
}
