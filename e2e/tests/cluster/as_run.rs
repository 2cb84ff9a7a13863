//! Mishaps of real clusters: late Secrets, resources that cannot be decoded, orphans, and silent connections.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use kube::config::Kubeconfig;
use kube::core::ApiResource;
use serde_json::json;
use tandem_api::DoubleMaster;
use tandem_e2e::cluster::operator::install_definitions;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};

use super::roll_watch::lives;
use super::support::{replicas_of, wait_for_another_pod};

const PASSWORD: &str = "from-the-vault";
const UNDECODABLE: &str = "
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata: {name: bad}
spec:
  scheduling:
    topologySpread: [{maxSkew: 9999999999, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
";

#[test]
#[ignore = "needs a cluster"]
fn a_pair_survives_a_bad_neighbour_lost_secrets_and_an_orphaning_delete() {
    let stage = Stage::begin("as run").unwrap();
    install_definitions(&stage).unwrap();
    stage.apply(UNDECODABLE).unwrap();
    let operator = Operator::install_with(&stage, &["replicas=1"]).unwrap();
    says_why(&stage).unwrap();

    let mut spec = usual_spec();
    spec["auth"] = json!({"secretName": "vault", "secretKey": "token"});
    let pair = Pair::named(&stage);
    pair.use_password(PASSWORD);
    pair.apply(&spec).unwrap();
    pair.wait_until("the pair waits for the Secret", HEAL_LIMIT, |status| {
        status
            .condition("Ready")
            .is_some_and(|ready| ready.reason == "NoPassword")
    })
    .unwrap();
    assert!(stage.get::<Secret>("vault").is_err());
    let line = format!("{PASSWORD}\n");
    stage.apply_secret("vault", "token", &line).unwrap();
    pair.wait_until_ready().unwrap();
    stage.says("ready with a late Secret that ends in a newline");

    let link = || Ok(stage.get::<Secret>("dm-link")?.data);
    let in_use = link().unwrap();
    stage.delete::<Secret>("dm-link", None).unwrap();
    assert_eq!(
        wait_until("the link Secret", HEAL_LIMIT, link).unwrap(),
        in_use
    );

    // Without an operator, nothing remembers the link secret.
    let pods = lives(&stage);
    operator.scale(0).unwrap();
    stage.delete::<Secret>("dm-link", None).unwrap();
    operator.scale(1).unwrap();
    wait_until("all instances have a new link secret", HEAL_LIMIT, || {
        let secret: Secret = stage.get("dm-link")?;
        ensure!(
            !secret
                .annotations()
                .contains_key("tandem.dev/undistributed"),
            "not all"
        );
        Ok(())
    })
    .unwrap();

    pair.orphan().unwrap();
    pair.apply(&spec).unwrap();
    pair.wait_until_ready().unwrap();
    let uid = pair.object().unwrap().uid().unwrap();
    wait_until("everything is adopted", HEAL_LIMIT, || {
        let (pods, services) = (stage.list::<Pod>(OWN)?, stage.list::<Service>(OWN)?);
        let pods = pods.iter().map(Pod::owner_references);
        let mut all = pods.chain(services.iter().map(Service::owner_references));
        ensure!(
            all.all(|owners| owners.iter().any(|one| one.uid == uid)),
            "not all"
        );
        Ok(())
    })
    .unwrap();
    assert_eq!(lives(&stage), pods, "no pod was restarted");
    stage.says("adopted after an orphaning delete");

    // The new pod has the new link secret from its Secret, and the others from the operator.
    let replica = replicas_of(&pair, "a").unwrap().remove(0).name;
    let id = pair.pod_id(&replica).unwrap();
    stage.delete::<Pod>(&replica, None).unwrap();
    wait_for_another_pod(&pair, &replica, &id).unwrap();
    pair.wait_until_ready().unwrap();
    let master = pair.master("a").unwrap();
    stage.kill(&master.name).unwrap();
    pair.wait_until_served(&master).unwrap();
    pair.wait_until_ready().unwrap();
}

const OWN: &str = "tandem.dev/resource=dm";

fn says_why(stage: &Stage) -> Result<()> {
    let kind = ApiResource::erase::<DoubleMaster>(&());
    let api = kube::Api::<DynamicObject>::namespaced_with(
        stage.cluster().client(),
        stage.namespace(),
        &kind,
    );
    wait_until("the bad resource says why", HEAL_LIMIT, || {
        let status = stage.cluster().run(api.get("bad"))?.data["status"].to_string();
        ensure!(status.contains("maxSkew cannot be read"), "{status}");
        Ok(())
    })
}

/// Starts a proxy to the API server, and writes a kubeconfig for it. When the returned counter is raised, all open
/// connections go silent, as behind a NAT gateway that has forgotten them.
fn forgetful_proxy(original: &Path, copy: &Path) -> Result<Arc<AtomicU32>> {
    let mut config = Kubeconfig::read_from(original)?;
    let cluster = config.clusters[0].cluster.as_mut().context("no cluster")?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = cluster
        .server
        .replace(format!("https://{}", listener.local_addr()?));
    let target = url.context("no server")?.replace("https://", "");
    cluster.tls_server_name = Some("kubernetes".into());
    std::fs::write(copy, serde_json::to_string(&config)?)?;
    let era = Arc::new(AtomicU32::new(0));
    let current = Arc::clone(&era);
    let pass = move |mut from: TcpStream, mut to: TcpStream| {
        let (current, own) = (Arc::clone(&current), current.load(Ordering::Relaxed));
        std::thread::spawn(move || {
            let (mut buffer, is_known) = ([0; 8192], || current.load(Ordering::Relaxed) == own);
            while let Ok(size @ 1..) = from.read(&mut buffer) {
                if is_known() && to.write_all(&buffer[..size]).is_err() {
                    break;
                }
            }
            if is_known() {
                to.shutdown(std::net::Shutdown::Both).ok();
            }
        });
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let far = TcpStream::connect(&target).unwrap();
            pass(near.try_clone().unwrap(), far.try_clone().unwrap());
            pass(far, near);
        }
    });
    Ok(era)
}

#[test]
#[ignore = "needs a cluster"]
fn failover_and_watches_recover_from_silent_connections() {
    const LIMIT: Duration = Duration::from_secs(45);
    let stage = Stage::begin("silent connections").unwrap();
    let cluster = stage.cluster();
    cluster.ensure_built_in().unwrap();
    let original = cluster.kubeconfig().unwrap();
    install_definitions(&stage).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let kubeconfig = directory.path().join("kubeconfig");
    let era = forgetful_proxy(original, &kubeconfig).unwrap();
    let _operator =
        tandem_e2e::scale::Operator::start(Some(&kubeconfig), stage.namespace()).unwrap();
    let mut spec = usual_spec();
    spec["image"] = json!(cluster.image().unwrap());
    let pair = Pair::start(&stage, &spec).unwrap();
    let master = pair.master("a").unwrap();

    era.fetch_add(1, Ordering::Relaxed);
    let since = Instant::now();
    stage.hang(&master.name).unwrap();
    stage.delete::<Service>("dm-ro", None).unwrap();
    let slot_is_served = || {
        let selector = stage
            .get::<Service>("dm-a")?
            .spec
            .and_then(|spec| spec.selector);
        let target = selector.context("no selector")?.remove("tandem.dev/pod");
        ensure!(
            target.is_some_and(|pod| pod.starts_with("dm-a-") && pod != master.name),
            "not yet"
        );
        Ok(())
    };
    wait_until("a failover", LIMIT, slot_is_served).unwrap();
    let failed_over = since.elapsed();
    wait_until("the deleted Service", LIMIT, || {
        stage.get::<Service>("dm-ro")
    })
    .unwrap();
    let watched = since.elapsed();
    stage.says(format_args!(
        "failover after {failed_over:.1?}, watches after {watched:.1?}"
    ));
    assert!(watched < LIMIT);
    stage.resume(&master.name).ok();
    pair.wait_until_ready().unwrap();
}
