//! The clients of `-rw` write to one master at a time, although a Service does not move established connections.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tandem_e2e::client::wait_for;
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Operator, Pair, Single, Stage, wait_until};
use tandem_e2e::story::{IdClients, Writers};

use super::support::{SOME, replicas_of, with_pair};

/// Number of ids that the clients draw before and after a move.
const IDS: usize = 2000;

fn wait_until_rw_has_left(pair: &Pair, old: &str) {
    let limit = Duration::from_mins(1);
    wait_for("-rw at the other master", limit, || {
        Ok((pair.writer()?.name != old).then_some(()))
    })
    .unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_switchover_duplicates_no_id_also_while_routes_are_stale() {
    with_pair("ids through switchovers", |stage, _, pair| {
        let clients = IdClients::start(pair.service("rw").unwrap(), "id");
        for has_stale_routes in [false, true] {
            clients.wait_for_more(IDS).unwrap();
            let old = pair.writer().unwrap();
            if has_stale_routes {
                stage.stop_routes().unwrap();
            }
            pair.request("switchover", &old.slot).unwrap();
            wait_until_rw_has_left(pair, &old.name);
            clients.wait_for_more(3 * IDS).unwrap();
            if has_stale_routes {
                stage.start_routes().unwrap();
            }
            pair.wait_until_healed(&old).unwrap();
        }
        clients.finish().assert_is_seamless();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn clients_leave_a_master_that_was_paused_with_its_replica() {
    with_pair("ids through a pause", |stage, _, pair| {
        let service = pair.service("rw").unwrap();
        let staying = IdClients::start(service, "id");
        staying.wait_for_more(IDS).unwrap();
        let old = pair.writer().unwrap();
        let mut group = replicas_of(pair, &old.slot).unwrap();
        group.push(old.clone());
        for member in &group {
            stage.hang(&member.name).unwrap();
        }
        wait_until_rw_has_left(pair, &old.name);
        let coming = IdClients::start(service, "id");
        for member in &group {
            stage.resume(&member.name).unwrap();
        }
        staying.wait_for_more(3 * IDS).unwrap();
        coming.wait_for_more(IDS).unwrap();

        let mut drawn = staying.finish();
        drawn.ids.extend(coming.finish().ids);
        drawn.ids.sort_unstable();
        let twice = drawn.duplicates();
        stage.says(format_args!(
            "{} of {} ids twice",
            twice.len(),
            drawn.ids.len()
        ));
        // Replication is asynchronous, so the last ids before the pause may not have reached the other master.
        assert!(twice.len() <= 20, "{twice:?}");
    });
}

#[test]
#[ignore = "needs a cluster"]
fn with_all_voters_selected_rw_outlasts_a_hang_while_the_api_server_is_down() {
    let stage = Stage::begin("all voters behind -rw").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let single = Single::start(&stage, &usual_spec()).unwrap();
    let rw = single.service("rw").unwrap();
    rw.wait_until_electing(HEAL_LIMIT).unwrap();
    let change = json!({"spec": {"services": {"rwTargets": "Voters"}}});
    single.change(&change).unwrap();
    let mut connections = Vec::new();
    wait_until("both replicas keep forwarding", HEAL_LIMIT, || {
        connections.push(rw.connect_with(Duration::from_secs(1))?);
        for instance in single.instances()? {
            let port = instance.status()?.rw;
            ensure!(port.is_some_and(|it| it.is_open || it.lingering > 0));
        }
        Ok(())
    })
    .unwrap();
    drop(connections);

    let old = single.master(GROUP).unwrap();
    let writers = Writers::start("w", &[rw], 3, pace());
    writers.wait_for_more(SOME).unwrap();
    stage.stop_apiserver().unwrap();
    stage.hang(&old.name).unwrap();
    writers.wait_for_more(SOME).unwrap();

    stage.heal_all().unwrap();
    single.wait_until_served(&old).unwrap();
    single.wait_until_ready().unwrap();
    single.nothing_is_lost(&writers.finish().unwrap()).unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn clients_of_a_slot_return_with_its_service_and_are_never_refused() {
    with_pair("clients return", |_, _, pair| {
        let old = pair.master("a").unwrap();
        let service = pair.service("a").unwrap();
        let mut settled = pair.service("b").unwrap().connect().unwrap();
        wait_until("a client from before the switchover", HEAL_LIMIT, || {
            let line: String = redis::cmd("CLIENT").arg("INFO").query(&mut settled)?;
            ensure!(!line.contains(" age=0 ") && !line.contains(" age=1 "));
            Ok(())
        })
        .unwrap();
        let mut request = redis::pipe();
        request.cmd("INCR").arg("n").ignore();
        request.cmd("CONFIG").arg("GET").arg("server-id");
        let mut connection = service.connect().unwrap();
        request.exec(&mut connection).unwrap();

        pair.request("switchover", "a").unwrap();
        let limit = Duration::from_mins(1);
        let mut was_away = false;
        wait_until("the client has left and returned", limit, || match request
            .query::<(Vec<String>,)>(&mut connection)
        {
            Ok((setting,)) => {
                let is_home = setting.contains(&old.server_id.to_string());
                was_away |= !is_home;
                ensure!(was_away && is_home, "it is at {setting:?}");
                Ok(())
            }
            Err(error) => {
                assert!(error.is_io_error(), "{error}");
                connection = service.connect()?;
                Err(error.into())
            }
        })
        .unwrap();
        redis::cmd("PING").exec(&mut settled).unwrap();
    });
}
