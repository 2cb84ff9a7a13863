//! A password that is changed under load: clients with either one are served, no link is refused. A new pod gets
//! the new password, and the last valid users.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::api::events::v1::Event;
use serde_json::json;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Clients, Operator, Pair, Stage, wait_until};
use tandem_e2e::story::Instance;
use tandem_proto::status::LinkState;

use super::support::{SOME, epochs, replicas_of, start_load, wait_for_another_pod};

const SECRET: &str = "dm-password";
const USERS_SECRET: &str = "dm-users";
const USERS: &str = "user app on >app-password ~* +@all";
const OLD: &str = "the-first-password";
const NEW: &str = "the-second-password";
/// How long the operator lacks the password that the instances accept.
const LOCKED_OUT: Duration = Duration::from_secs(40);

#[test]
#[ignore = "needs a cluster"]
fn a_password_is_changed_under_load_and_no_link_or_client_is_refused() {
    let stage = Stage::begin("password rotation").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let pair = with_the_old_password(&stage).unwrap();
    let refusal = refused(pair.service("rw").unwrap().with_password(None)).unwrap();
    stage.says(format_args!("without a password: {refusal}"));
    let endpoints = pair.instances().unwrap();
    let before = epochs(&pair.status().unwrap()).unwrap();
    let links = links_of(&endpoints, OLD).unwrap();

    let old = start_load(&pair, "old");
    let changed = Instant::now();
    give(&stage, NEW).unwrap();
    wait_until("all instances accept the new password", HEAL_LIMIT, || {
        links_hold(&endpoints, OLD, &links);
        endpoints
            .iter()
            .try_for_each(|endpoint| answers(*endpoint, NEW))
    })
    .unwrap();
    let taken = changed.elapsed();
    for endpoint in &endpoints {
        answers(*endpoint, OLD).unwrap();
    }
    pair.use_password(NEW);
    let new = Clients::start(&pair, "new").unwrap();
    for clients in [&old, &new] {
        clients.wait_for_more(SOME).unwrap();
    }

    wait_until("no instance accepts the old password", HEAL_LIMIT, || {
        links_hold(&endpoints, NEW, &links);
        for endpoint in &endpoints {
            answers(*endpoint, NEW).unwrap();
            refused(endpoint.with_password(Some(OLD)))?;
        }
        Ok(())
    })
    .unwrap();
    let retired = changed.elapsed();
    // Authenticated clients stay connected.
    for clients in [&old, &new] {
        clients.wait_for_more(SOME).unwrap();
    }
    links_hold(&endpoints, NEW, &links);
    assert_eq!(epochs(&pair.status().unwrap()).unwrap(), before);
    let (old, new) = (old.finish().unwrap(), new.finish().unwrap());
    stage.says(format_args!(
        "all took the new password after {} ms, none the old one after {:.1} s; longest time without an \
         answer on -rw: {} ms with the old one, {} ms with the new one; {} links, none replaced",
        taken.as_millis(),
        retired.as_secs_f64(),
        old.rw_outage(changed).as_millis(),
        new.rw_outage(changed).as_millis(),
        links.values().map(BTreeMap::len).sum::<usize>(),
    ));
    let mut ledger = old.ledger();
    ledger.merge(new.ledger());
    assert_eq!(ledger.unanswered(), 0, "a client was thrown out");
    told_once(&stage).unwrap();
    pair.nothing_is_lost(&ledger).unwrap();
    a_new_pod_has_the_new_password_and_the_last_valid_users(&stage, &pair);
    assert_eq!(epochs(&pair.status().unwrap()).unwrap(), before);
}

fn with_the_old_password(stage: &Stage) -> Result<Pair<'_>> {
    give(stage, OLD)?;
    give_users(stage, USERS)?;
    let mut spec = usual_spec();
    spec["auth"] = json!({"secretName": SECRET, "usersSecretName": USERS_SECRET});
    Pair::start_with(stage, &spec, Some(OLD))
}

fn give(stage: &Stage, password: &str) -> Result<()> {
    stage.apply_secret(SECRET, "password", password)
}

fn give_users(stage: &Stage, file: &str) -> Result<()> {
    stage.apply_secret(USERS_SECRET, "users.acl", file)
}

fn answers(endpoint: Instance, password: &'static str) -> Result<()> {
    let pong: String = endpoint.with_password(Some(password)).ask(&["PING"])?;
    ensure!(pong == "PONG", "it answers {pong}");
    Ok(())
}

/// Returns the error that a client gets. Fails if the client is accepted.
fn refused(endpoint: Instance) -> Result<String> {
    let answer = endpoint.ask::<String>(&["PING"]);
    let Err(error) = answer else {
        anyhow::bail!("{endpoint} still accepts the old password")
    };
    let told = format!("{error:#}");
    let is_about_it = ["WRONGPASS", "NOAUTH", "assword"];
    assert!(is_about_it.iter().any(|word| told.contains(word)), "{told}");
    Ok(told)
}

/// For each instance, the number of connects of each outgoing link.
type Links = BTreeMap<String, BTreeMap<String, u64>>;

fn links_of(endpoints: &[Instance], password: &'static str) -> Result<Links> {
    let mut links = Links::new();
    for endpoint in endpoints {
        let status = endpoint.with_password(Some(password)).status()?;
        let own = status.links.iter().map(|link| {
            let wrong = matches!(link.state, LinkState::Refused | LinkState::LostPlace);
            assert!(!wrong, "a link of {endpoint}: {link:?}");
            let name = format!("{} {}", link.kind.as_str(), link.host);
            (name, link.partial_resyncs + link.full_resyncs)
        });
        links.insert(endpoint.to_string(), own.collect());
    }
    Ok(links)
}

/// No link was refused, and none reconnected.
fn links_hold(endpoints: &[Instance], password: &'static str, before: &Links) {
    assert_eq!(&links_of(endpoints, password).unwrap(), before);
}

fn told_once(stage: &Stage) -> Result<()> {
    for reason in ["PasswordChanging", "PasswordChanged"] {
        wait_until(
            &format!("an event {reason}"),
            Duration::from_secs(20),
            || {
                let events: Vec<Event> = stage.list("")?;
                let told = events.iter();
                let told = told.filter(|event| event.reason.as_deref() == Some(reason));
                let count = told.count();
                ensure!(count == 1, "{count} events");
                Ok(())
            },
        )?;
    }
    Ok(())
}

fn a_new_pod_has_the_new_password_and_the_last_valid_users(stage: &Stage, pair: &Pair) {
    let secret: Secret = stage.get(SECRET).unwrap();
    assert_eq!(secret.data.unwrap()["password"].0, NEW.as_bytes());
    give_users(stage, "user app oon").unwrap();
    pair.wait_until("the users are refused", HEAL_LIMIT, |status| {
        status.condition("UsersApplied").is_some() && !status.holds("Ready")
    })
    .unwrap();
    let replica = replicas_of(pair, "a").unwrap().remove(0);
    let pod = pair.pod_id(&replica.name).unwrap();
    stage.delete::<Pod>(&replica.name, None).unwrap();
    wait_for_another_pod(pair, &replica.name, &pod).unwrap();
    wait_until("the new pod knows the user", HEAL_LIMIT, || {
        let instance = pair.instance(&replica.name)?;
        instance.ask::<()>(&["AUTH", "app", "app-password"])
    })
    .unwrap();
    give_users(stage, USERS).unwrap();
    pair.wait_until_ready().unwrap();
    let endpoint = pair.instance(&replica.name).unwrap();
    refused(endpoint.with_password(Some(OLD))).unwrap();
}

/// The next operator finds the old password in the connection Secret, so clients keep it for the usual minute.
#[test]
#[ignore = "needs a cluster"]
fn a_password_that_was_changed_while_no_operator_ran_disturbs_no_client() {
    let stage = Stage::begin("password changed, no operator").unwrap();
    let operator = Operator::install(&stage).unwrap();
    let pair = with_the_old_password(&stage).unwrap();
    let before = pair.status().unwrap().epochs;
    let endpoints = pair.instances().unwrap();
    let links = links_of(&endpoints, OLD).unwrap();
    let clients = start_load(&pair, "between");

    operator.scale(0).unwrap();
    give(&stage, NEW).unwrap();
    operator.scale(2).unwrap();
    operator.wait_until_led().unwrap();
    let since = Instant::now();
    while since.elapsed() < LOCKED_OUT {
        links_hold(&endpoints, OLD, &links);
        // A long round could outlast the old password.
        clients.wait_for_more(10).unwrap();
        // New clients reach the same targets.
        for suffix in ["rw", "ro", "a", "b"] {
            answers(pair.service(suffix).unwrap(), OLD).unwrap();
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    give(&stage, OLD).unwrap();
    pair.wait_until_ready().unwrap();
    give(&stage, NEW).unwrap();
    wait_until("all instances accept the new password", HEAL_LIMIT, || {
        endpoints
            .iter()
            .try_for_each(|endpoint| answers(*endpoint, NEW))
    })
    .unwrap();
    pair.use_password(NEW);
    let status = pair.wait_until_ready().unwrap();
    let told = clients.finish().unwrap();
    stage.says(told.outages(since));
    assert_eq!(status.epochs, before, "no failover");
    let ledger = told.ledger();
    assert_eq!(ledger.unanswered(), 0, "a client was thrown out");
    pair.nothing_is_lost(&ledger).unwrap();
}
