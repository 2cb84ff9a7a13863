//! Links that are cut, flapping, one-way or slow cause no unnecessary failover.

use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use serde_json::json;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};
use tandem_e2e::story::load::Load;

use super::support::{SOME, replicas_of, shrug_off, survive, with_pair};

const VALUE: usize = 10_000;

#[test]
#[ignore = "needs a cluster"]
fn masters_that_cannot_reach_each_other_both_write_and_are_equal_afterwards() {
    with_pair("cut between the masters", |stage, _, pair| {
        let (a, b) = (pair.master("a").unwrap(), pair.master("b").unwrap());
        let endpoints = [&a, &b].map(|master| pair.instance(&master.name).unwrap());
        shrug_off(pair, "cut A-B", |clients| {
            stage.cut(&a.name, &b.name)?;
            for (number, endpoint) in endpoints.iter().enumerate() {
                for words in conflicting(number) {
                    endpoint.ask::<redis::Value>(&words)?;
                }
            }
            clients.wait_for_more(5 * SOME)?;
            std::thread::sleep(Duration::from_secs(20));
            stage.heal(&a.name, &b.name)
        })
        .unwrap();
        // The outcomes in docs/concepts/consistency.md.
        for endpoint in pair.instances().unwrap() {
            assert_eq!(
                endpoint.ask::<i64>(&["GET", "c:count"]).unwrap(),
                30,
                "both added"
            );
            let fields: Vec<String> = endpoint.ask(&["HMGET", "c:hash", "f0", "f1"]).unwrap();
            assert_eq!(fields, ["0", "1"], "fields of both");
            assert_eq!(
                endpoint.ask::<String>(&["GET", "c:string"]).unwrap(),
                "1",
                "the later one"
            );
        }
    });
}

/// Returns the writes of one master during the partition.
fn conflicting(number: usize) -> Vec<Vec<&'static str>> {
    match number {
        0 => vec![
            vec!["SET", "c:string", "0"],
            vec!["INCRBY", "c:count", "10"],
            vec!["HSET", "c:hash", "f0", "0"],
        ],
        _ => vec![
            vec!["SET", "c:string", "1"],
            vec!["INCRBY", "c:count", "20"],
            vec!["HSET", "c:hash", "f1", "1"],
        ],
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_flapping_link_between_the_masters_causes_no_failover() {
    with_pair("flapping link", |stage, _, pair| {
        let (a, b) = (pair.master("a").unwrap(), pair.master("b").unwrap());
        shrug_off(pair, "link 1 s on, 1 s off", |_| {
            for _ in 0..10 {
                stage.cut(&a.name, &b.name)?;
                std::thread::sleep(Duration::from_secs(1));
                stage.heal(&a.name, &b.name)?;
                std::thread::sleep(Duration::from_secs(1));
            }
            Ok(())
        })
        .unwrap();
    });
}

fn cut_from_operators(stage: &Stage, operator: &Operator, pod: &str) -> anyhow::Result<()> {
    for other in operator.pods()? {
        stage.cut(pod, &other.name_any())?;
    }
    Ok(())
}

#[test]
#[ignore = "needs a cluster"]
fn a_master_that_only_the_operator_cannot_reach_keeps_its_role() {
    with_pair("cut from the operator", |stage, operator, pair| {
        let writer = pair.writer().unwrap();
        shrug_off(pair, "cut from the operator", |clients| {
            cut_from_operators(stage, operator, &writer.name)?;
            std::thread::sleep(Duration::from_secs(10));
            clients.wait_for_more(SOME)?;
            stage.heal_all()
        })
        .unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn an_unreachable_primary_is_replaced_although_it_still_receives() {
    with_pair("cut one way", |stage, operator, pair| {
        let before = pair.writer().unwrap();
        let others: Vec<String> = {
            let members = pair.status().unwrap().members;
            let operators = operator.pods().unwrap();
            let members = members.into_iter().map(|member| member.name);
            members
                .filter(|name| *name != before.name)
                .chain(operators.iter().map(kube::ResourceExt::name_any))
                .collect()
        };
        let cut = || {
            others
                .iter()
                .try_for_each(|other| stage.cut_one_way(&before.name, other))
        };
        survive(pair, "cut one way", &before, cut, || stage.heal_all()).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_slow_replica_does_not_get_its_primary_fenced() {
    with_pair("slow replica", |stage, _, pair| {
        let slot = pair.writer().unwrap().slot;
        let replica = replicas_of(pair, &slot).unwrap().remove(0);
        shrug_off(pair, "replica in pulses", |_| {
            let until = Instant::now() + Duration::from_secs(10);
            while Instant::now() < until {
                stage.hang(&replica.name)?;
                std::thread::sleep(Duration::from_millis(300));
                stage.resume(&replica.name)?;
                std::thread::sleep(Duration::from_millis(100));
            }
            Ok(())
        })
        .unwrap();
    });
}

/// Log retention is so short that the other master needs a full resync.
#[test]
#[ignore = "needs a cluster"]
fn masters_with_purged_logs_merge_their_states_and_lose_nothing() {
    let stage = Stage::begin("log retention overrun").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["config"] = json!({"binlog-file-size": "1mb", "binlog-size-max": "4mb"});
    let pair = Pair::start(&stage, &spec).unwrap();
    let (a, b) = (pair.master("a").unwrap(), pair.master("b").unwrap());
    let endpoints = [&a, &b].map(|master| pair.instance(&master.name).unwrap());
    let before = endpoints.map(|endpoint| endpoint.resyncs().unwrap().0);
    shrug_off(&pair, "log overrun", |_| {
        stage.cut(&a.name, &b.name)?;
        for (number, endpoint) in endpoints.iter().enumerate() {
            let load = Load::new(&format!("fill{number}"), 0..2000);
            load.with_value_bytes(VALUE).write(*endpoint, 1)?;
        }
        // Each master must purge log that the other has not received. Exceeding the limit is not enough.
        for master in [&a, &b] {
            wait_until("the log is purged", HEAL_LIMIT, || {
                let log = stage.log(&master.name)?;
                anyhow::ensure!(log.contains("overrun=true"), "{log}");
                Ok(())
            })?;
        }
        stage.heal(&a.name, &b.name)?;
        wait_until("full resyncs both ways", HEAL_LIMIT, || {
            let now = endpoints.map(|endpoint| endpoint.resyncs().map_or_default(|(full, _)| full));
            anyhow::ensure!(now[0] > before[0] && now[1] > before[1], "{now:?}");
            Ok(())
        })
    })
    .unwrap();
    for endpoint in pair.instances().unwrap() {
        for number in 0..2 {
            let value: String = endpoint.ask(&["GET", &format!("fill{number}:0")]).unwrap();
            assert_eq!(value.len(), VALUE);
        }
    }
}
