//! `spec.tls`: all traffic is encrypted, and renewing a certificate interrupts nothing.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tandem_e2e::authority::Authority;
use tandem_e2e::cluster::deployed::{self, Deployable};
use tandem_e2e::cluster::encryption::Tunnels;
use tandem_e2e::cluster::hub::{HUB, MEMBERS, spec_of};
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::Single;
use tandem_e2e::cluster::wire::Wire;
use tandem_e2e::cluster::{Deployed, Hub, Operator, Pair, Stage, pod_address, wait_until};

use super::support::{SOME, start_load, survive};

const CERTIFICATE: &str = "certificate";
const PASSWORD: &str = "a-password-that-nobody-reads";
const VALUE: &str = "a-value-that-nobody-reads";
/// Sent without TLS, to show that packets are read.
const CONTROL: &str = "a-path-that-everybody-reads";
const CLIENT_PORT: u16 = 6379;
const LINK_PORT: u16 = 8379;
const METRICS_PORT: u16 = 9121;

#[test]
#[ignore = "needs a cluster"]
fn with_tls_nothing_is_readable_and_a_renewed_certificate_cuts_no_link() {
    let stage = Stage::begin("TLS").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let authority = Authority::new().unwrap();
    let ports = &[CLIENT_PORT, LINK_PORT, METRICS_PORT];
    let wire = Wire::listen(ports, &[PASSWORD, VALUE, CONTROL]).unwrap();
    let pair: Pair = start(&stage, &authority, usual_spec()).unwrap();

    let endpoint = pair.service("rw").unwrap();
    endpoint.ask::<()>(&["SET", "secret", VALUE]).unwrap();
    wait_until("every instance has the value", HEAL_LIMIT, || {
        for endpoint in pair.instances()? {
            let found: Option<String> = endpoint.ask(&["GET", "secret"])?;
            ensure!(found.as_deref() == Some(VALUE), "{endpoint} has {found:?}");
        }
        Ok(())
    })
    .unwrap();
    let servers = addresses(&stage, &pair).unwrap();
    for server in &servers {
        refuses_plain_clients(*server).unwrap();
        let metrics = SocketAddr::new(server.ip(), METRICS_PORT);
        exchange(metrics, &format!("GET /{CONTROL} HTTP/1.0\r\n\r\n")).unwrap();
    }
    let seen = wire.finish().unwrap();
    stage.says(format_args!(
        "packets with the password, the value and the control text: {seen:?}"
    ));
    assert_eq!(seen[..2], [0, 0], "plain text is visible on the wire");
    assert!(seen[2] >= servers.len() as u64, "the wire was not read");

    let clients = start_load(&pair, "tls");
    let (before, links) = (shown(&pair, &servers).unwrap(), resyncs(&pair).unwrap());
    let renewed = Instant::now();
    renew(&stage, &authority).unwrap();
    wait_until("all show the new certificate", HEAL_LIMIT, || {
        let now = shown(&pair, &servers)?;
        let old = before.iter().zip(&now).filter(|(old, new)| old == new);
        let old = old.count();
        ensure!(old == 0, "{old} show the old one");
        Ok(())
    })
    .unwrap();
    stage.says(format_args!(
        "all show the new certificate after {:.1} s",
        renewed.elapsed().as_secs_f64()
    ));
    clients.wait_for_more(SOME).unwrap();
    assert_eq!(resyncs(&pair).unwrap(), links, "a link was cut");
    let ledger = clients.finish().unwrap().ledger();
    assert_eq!(ledger.unanswered(), 0, "a client was cut off");
    pair.nothing_is_lost(&ledger).unwrap();

    // New connections of the operator and of instances, with the new certificate.
    let writer = pair.writer().unwrap();
    let delete = || stage.delete::<Pod>(&writer.name, Some(0));
    survive(&pair, "pod delete", &writer, delete, || Ok(())).unwrap();
    let told = stage.kubectl_tandem_says(&["digest", "dm"]).unwrap();
    assert!(told.ends_with("equal\n"), "{told}");
}

#[test]
#[ignore = "needs a cluster"]
fn a_hub_relays_encrypted_writes() {
    let stage = Stage::begin("TLS with a hub").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let authority = Authority::new().unwrap();
    let hub: Hub = start(&stage, &authority, spec_of(&MEMBERS)).unwrap();
    let writers = hub.writers("tls", &MEMBERS).unwrap();
    writers.wait_for_more(SOME).unwrap();
    let before = hub.master(HUB).unwrap();
    stage.delete::<Pod>(&before.name, Some(0)).unwrap();
    hub.wait_until_served(&before).unwrap();
    writers.wait_for_more(SOME).unwrap();
    let ledger = writers.finish().unwrap();
    hub.nothing_is_lost(&ledger).unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn tls_is_turned_on_while_both_kinds_of_client_write() {
    let stage = Stage::begin("TLS turned on").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let authority = Authority::new().unwrap();
    renew(&stage, &authority).unwrap();
    let single = Single::start(&stage, &deployed::usual_spec()).unwrap();
    let roll_out = |allows_plaintext: bool, reason: &str| {
        let tls = json!({"secretName": CERTIFICATE, "allowPlaintext": allows_plaintext});
        single.change(&json!({"spec": {"tls": tls}})).unwrap();
        let status = single.wait_until(reason, HEAL_LIMIT, |status| {
            let encrypted = status.condition("Encrypted");
            status.holds("Ready") && encrypted.is_some_and(|it| it.reason == reason)
        });
        stage.says(format_args!("{reason} at epoch {}", status.unwrap().epochs));
    };

    let plain = single.writers("plain").unwrap();
    roll_out(true, "PlaintextAllowed");
    single.use_tls(Tunnels::new(&authority, stage.cluster()).unwrap());
    let encrypted = single.writers("encrypted").unwrap();
    encrypted.wait_for_more(SOME).unwrap();
    plain.wait_for_more(SOME).unwrap();
    let mut ledger = plain.finish().unwrap();

    roll_out(false, "Required");
    encrypted.wait_for_more(SOME).unwrap();
    ledger.merge(encrypted.finish().unwrap());
    single.nothing_is_lost(&ledger).unwrap();
    for server in addresses(&stage, &single).unwrap() {
        refuses_plain_clients(server).unwrap();
    }
}

/// Starts a resource with a password and a certificate.
pub(super) fn start<'a, K: Deployable>(
    stage: &'a Stage,
    authority: &Authority,
    mut spec: Value,
) -> Result<Deployed<'a, K>> {
    renew(stage, authority)?;
    stage.apply_secret("password", "password", PASSWORD)?;
    spec["auth"] = json!({"secretName": "password"});
    spec["tls"] = json!({"secretName": CERTIFICATE});
    let deployed = Deployed::named(stage);
    deployed.use_password(PASSWORD);
    deployed.use_tls(Tunnels::new(authority, stage.cluster())?);
    deployed.apply(&spec)?;
    deployed.wait_until_ready()?;
    Ok(deployed)
}

/// Writes a new certificate into the Secret.
fn renew(stage: &Stage, authority: &Authority) -> Result<()> {
    stage.apply(&authority.secret(CERTIFICATE)?.to_string())
}

/// Where the instances listen for clients.
fn addresses<K: Deployable>(stage: &Stage, resource: &Deployed<'_, K>) -> Result<Vec<SocketAddr>> {
    let members = resource.status()?.members;
    let address = |name: &str| {
        let pod: Pod = stage.get(name)?;
        Ok(SocketAddr::new(pod_address(&pod)?, CLIENT_PORT))
    };
    members.iter().map(|member| address(&member.name)).collect()
}

/// The certificate that each instance shows to a new client.
fn shown(pair: &Pair, servers: &[SocketAddr]) -> Result<Vec<Option<Vec<u8>>>> {
    for endpoint in pair.instances()? {
        endpoint.ask::<String>(&["PING"])?;
    }
    let shown = servers.iter().map(|server| pair.certificate_of(*server));
    Ok(shown.collect())
}

/// Full and partial resyncs of each instance: each reconnect adds one.
fn resyncs(pair: &Pair) -> Result<Vec<(u64, u64)>> {
    let endpoints = pair.instances()?;
    endpoints
        .iter()
        .map(|endpoint| endpoint.resyncs())
        .collect()
}

fn refuses_plain_clients(server: SocketAddr) -> Result<()> {
    let answer = exchange(server, "PING\r\n")?;
    let is_served = answer.windows(4).any(|part| part == b"PONG");
    ensure!(!is_served, "{server} serves clients without TLS");
    Ok(())
}

/// Sends a text, and returns all bytes received until the server closes the connection.
fn exchange(server: SocketAddr, text: &str) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(text.as_bytes())?;
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Err(error) if error.kind() != ErrorKind::ConnectionReset => Err(error.into()),
        _ => Ok(answer),
    }
}
