//! A `ShardedCluster` grows, shrinks, is created again on its volumes or from a backup, and is duplicated.

mod election;
mod growth;
mod upgrade;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_api::{ConditionStatus, Duplication, ShardedCluster, SingleMaster};
use tandem_e2e::authority::Authority;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::encryption::Tunnels;
use tandem_e2e::cluster::{Operator, Stage, pod_address, wait_until};
use tandem_e2e::story::Instance;

use super::backup::{create_claim, wait_until_only_backups_are_left};
use super::duplication::{has, invite, wait_for};

const KEYS: u32 = 100;

pub(crate) fn apply(stage: &Stage, spec: &Value) -> Result<()> {
    let object = json!({
        "apiVersion": "tandem.dev/v1alpha1", "kind": "ShardedCluster", "metadata": {"name": "sc"}, "spec": spec,
    });
    stage.apply(&object.to_string())
}

fn balanced_status(stage: &Stage) -> Result<ShardedClusterStatus> {
    let found: ShardedCluster = stage.get("sc")?;
    let status = found.status.context("no status")?;
    let holds = status
        .conditions
        .iter()
        .filter(|it| !["Redundant", "BackedUp", "QuorumMode"].contains(&&*it.kind))
        .all(|it| it.status == ConditionStatus::True);
    let is_current = Some(status.observed_generation) == found.metadata.generation;
    ensure!(holds && is_current, "{status:?}");
    Ok(status)
}

pub(crate) fn wait_until_balanced(stage: &Stage) -> Result<ShardedClusterStatus> {
    wait_until("the cluster is ready and balanced", HEAL_LIMIT, || {
        balanced_status(stage)
    })
}

pub(crate) fn template(replicas: u8) -> Value {
    let mut template = usual_spec();
    (template["auth"], template["replicas"]) = (json!({}), json!(replicas));
    template
}

/// Creates a certificate, and returns the template that uses it.
fn encrypt(stage: &Stage, mut template: Value) -> (Value, Authority) {
    let authority = Authority::new().unwrap();
    let secret = authority.secret("certificate").unwrap();
    stage.apply(&secret.to_string()).unwrap();
    template["tls"] = json!({"secretName": "certificate"});
    (template, authority)
}

fn spec_of(template: &Value, shards: usize) -> Value {
    json!({"shards": shards, "partitions": 6, "template": {"singleMaster": template}})
}

pub(crate) fn resize(stage: &Stage, template: &Value, shards: usize) -> Result<()> {
    apply(stage, &spec_of(template, shards))?;
    ensure!(wait_until_balanced(stage)?.shards.len() == shards);
    stage.says(format_args!("balanced with {shards} shards"));
    Ok(())
}

pub(crate) fn password(stage: &Stage) -> Result<String> {
    let data = stage.get::<Secret>("sc-auth")?.data.context("no data")?;
    Ok(String::from_utf8(data["password"].0.clone())?)
}

pub(crate) fn service(stage: &Stage, name: &str) -> Result<Instance> {
    let spec = stage.get::<Service>(name)?.spec;
    let host = spec.and_then(|it| it.cluster_ip).context("no address")?;
    Ok(Instance::on(host.parse()?, 6379))
}

/// A client of the cluster in a namespace.
struct Client<'a> {
    stage: &'a Stage,
    password: &'static str,
    /// Name of the Service that it asks first.
    seed: &'static str,
    tunnels: Option<Tunnels>,
}

impl<'a> Client<'a> {
    fn new(stage: &'a Stage, tunnels: Option<Tunnels>) -> Self {
        let password = password(stage).unwrap().leak();
        Self {
            stage,
            password,
            seed: "sc",
            tunnels,
        }
    }

    /// Sends a command to the Service of the cluster until the reply is `expected`, and follows redirections. The
    /// test has no cluster DNS.
    fn expect(&self, words: &[&str], expected: &str) {
        let (mut name, mut port) = (self.seed.to_owned(), 0);
        let answered = wait_until("a shard answers", HEAL_LIMIT, || {
            let mut instance = match self.stage.get::<Pod>(&name) {
                Ok(pod) => Instance::on(pod_address(&pod)?, port),
                Err(_) => service(self.stage, &name)?,
            };
            self.seed.clone_into(&mut name);
            if let Some(tunnels) = &self.tunnels {
                instance = Instance::at(tunnels.port_to(instance.address())?);
            }
            let reply = instance.with_password(Some(self.password)).ask(words);
            let reply: String = reply.inspect_err(|error| {
                let error = error.downcast_ref::<redis::RedisError>();
                if let Some((address, _)) = error.and_then(redis::RedisError::redirect_node) {
                    name = address.split('.').next().unwrap_or_default().into();
                    port = address.rsplit(':').next().unwrap().parse().unwrap();
                }
            })?;
            ensure!(reply == expected, "{words:?}: {reply}");
            Ok(())
        });
        answered.unwrap();
    }

    fn set_all(&self, value: &str) {
        for number in 0..KEYS {
            let (key, value) = (format!("key-{number}"), format!("{value}-{number}"));
            self.expect(&["SET", &key, &value], "OK");
        }
    }

    fn check_all(&self, value: &str) {
        for number in 0..KEYS {
            self.expect(
                &["GET", &format!("key-{number}")],
                &format!("{value}-{number}"),
            );
        }
    }
}

pub(crate) fn delete(stage: &Stage) {
    stage.delete::<ShardedCluster>("sc", None).unwrap();
    stage
        .wait_for_count::<Pod>("shards.tandem.dev/cluster", 0, HEAL_LIMIT)
        .unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_sharded_cluster_keeps_its_keys_through_growing_shrinking_and_recreation() {
    let stage = Stage::begin("shards").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let template = template(1);
    resize(&stage, &template, 2).unwrap();
    let client = Client::new(&stage, None);
    client.set_all("kept");

    stage.delete::<ConfigMap>("sc-map", None).unwrap();
    stage.delete::<Secret>("sc-auth", None).unwrap();
    resize(&stage, &template, 3).unwrap();
    assert_eq!(password(&stage).unwrap(), client.password);
    client.check_all("kept");
    let text = stage.kubectl_tandem_says(&["explain", "sc"]).unwrap();
    assert!(
        text.contains("sc-2-rw.") && text.contains("MoveCompleted"),
        "{text}"
    );
    let text = stage.kubectl_tandem_says(&["digest", "sc"]).unwrap();
    assert!(text.contains("sc-2:"), "{text}");
    for verb in ["hibernate", "resume"] {
        stage.kubectl_tandem_says(&[verb, "sc"]).unwrap();
    }
    // Either instance can be the master after the hibernation.
    let switch = |to| stage.kubectl_tandem_says(&["switchover", "sc", "--to", to]);
    switch("sc-1-a-1").or_else(|_| switch("sc-1-a-0")).unwrap();

    let (api, scale) = (
        stage.api::<ShardedCluster>(),
        Patch::Merge(json!({"spec": {"replicas": 2}})),
    );
    stage
        .cluster()
        .run(api.patch_scale("sc", &PatchParams::default(), &scale))
        .unwrap();
    assert_eq!(wait_until_balanced(&stage).unwrap().shard_count, 2);
    assert_eq!(stage.list::<SingleMaster>("").unwrap().len(), 2);
    client.check_all("kept");

    delete(&stage);
    resize(&stage, &template, 3).unwrap();
    client.check_all("kept");
    delete(&stage);
}

#[test]
#[ignore = "needs a cluster"]
fn encrypted_shards_move_partitions_and_are_restored_from_a_backup() {
    let stage = Stage::begin("shard backup").unwrap();
    let _operator = Operator::install_with(&stage, &["replicas=1"]).unwrap();
    create_claim(&stage);
    let (mut template, authority) = encrypt(&stage, template(1));
    let client = || {
        Client::new(
            &stage,
            Some(Tunnels::new(&authority, stage.cluster()).unwrap()),
        )
    };
    let says = |words: &str| {
        let words: Vec<_> = words.split(' ').collect();
        stage.kubectl_tandem_says(&words).unwrap()
    };
    template["backup"] = json!({"claimName": "backups"});
    template["reclaimPolicy"] = "Delete".into();
    resize(&stage, &template, 1).unwrap();
    client().set_all("saved");
    resize(&stage, &template, 2).unwrap();
    client().check_all("saved");
    let digests = says("digest sc-1");
    assert!(digests.ends_with("equal\n"), "{digests}");
    stage.says(says("backup sc"));
    let list = says("backup sc --list");
    let newest = list.lines().last().and_then(|line| line.split(' ').next());

    let delete_with_volumes = || {
        delete(&stage);
        wait_until_only_backups_are_left(&stage);
    };
    delete_with_volumes();
    template["replicas"] = 0.into();
    resize(&stage, &template, 2).unwrap();
    stage.says(says("restore sc"));
    client().check_all("saved");

    delete_with_volumes();
    template["restoreFrom"] = json!({"claimName": "backups", "backup": newest.unwrap()});
    resize(&stage, &template, 3).unwrap();
    let status = says("status sc");
    assert!(status.contains("Restored=True"), "{status}");
    client().check_all("saved");
    delete(&stage);
}

#[test]
#[ignore = "needs a cluster"]
fn sharded_clusters_in_two_namespaces_share_their_data_and_move_the_writer() {
    let here = Stage::begin("shard duplication").unwrap();
    let there = here.second_namespace().unwrap();
    let _operators =
        [&here, &there].map(|stage| Operator::install_with(stage, &["replicas=1"]).unwrap());
    resize(&here, &template(1), 2).unwrap();
    let (encrypted, authority) = encrypt(&there, template(0));
    resize(&there, &encrypted, 1).unwrap();
    let bj = Client::new(&here, None);
    let tj = Client::new(
        &there,
        Some(Tunnels::new(&authority, there.cluster()).unwrap()),
    );
    let wait_for_writer = |writer: &str| {
        for (stage, name) in [(&here, "sc-tj"), (&there, "sc-bj")] {
            let found = wait_for(stage, name, |it| {
                it.writer == writer && has(it, "Streaming")
            });
            assert_eq!(found.unwrap().databases.len(), 6);
        }
    };
    bj.set_all("copied");
    let refused = invite(&here, &there, "sc-0 --to tj").unwrap_err();
    assert!(
        refused.to_string().contains("is a shard of sc"),
        "{refused}"
    );
    invite(&here, &there, "sc --as bj --to tj --writer bj").unwrap();
    wait_for_writer("bj");
    tj.check_all("copied");

    resize(&there, &encrypted, 3).unwrap();
    bj.set_all("streamed");
    tj.check_all("streamed");
    let change = json!({"spec": {"writer": "tj"}});
    there.change::<Duplication>("sc-bj", &change).unwrap();
    wait_for_writer("tj");
    tj.set_all("switched");
    bj.check_all("switched");
    let status = here.kubectl_tandem_says(&["status", "sc"]).unwrap();
    assert!(status.contains("cluster bj, gateway sc-0-a-"), "{status}");
    here.says(status + &here.kubectl_tandem_says(&["dups"]).unwrap());

    here.delete::<Duplication>("sc-tj", None).unwrap();
    there.delete::<Duplication>("sc-bj", None).unwrap();
    bj.set_all("alone");
    let closed = wait_until("the Service is gone", HEAL_LIMIT, || {
        ensure!(here.get::<Service>("sc-0-duplication").is_err());
        Ok(())
    });
    closed.unwrap();
    tj.check_all("switched");
    delete(&here);
    delete(&there);
}

#[test]
#[ignore = "needs a cluster"]
fn shards_reach_each_other_after_a_password_change_that_misses_an_instance() {
    let stage = Stage::begin("shard password").unwrap();
    let operator = Operator::install_with(&stage, &["replicas=1"]).unwrap();
    let mut template = template(2);
    // A restarted instance would read the new password.
    template["failover"]["restartHungMs"] = 600_000.into();
    resize(&stage, &template, 2).unwrap();
    let address = |pod: &str| pod_address(&stage.get(pod).unwrap()).unwrap();
    let groups = stage
        .get::<SingleMaster>("sc-0")
        .unwrap()
        .status
        .unwrap()
        .groups;
    let is_replica = |pod: &&str| groups[0].primary.as_deref() != Some(pod);
    let replica = ["sc-0-a-1", "sc-0-a-2"].into_iter().find(is_replica);
    let leader = operator.leader().unwrap();
    stage
        .cut_addresses(address(&leader), address(replica.unwrap()))
        .unwrap();

    let old = Instance::on(address("sc-1-a-0"), 6379)
        .with_password(Some(password(&stage).unwrap().leak()));
    let change = json!({"stringData": {"password": "new"}});
    stage.change::<Secret>("sc-auth", &change).unwrap();
    let revoked = wait_until(
        "the other shard revokes the old password",
        2 * HEAL_LIMIT,
        || {
            ensure!(old.ask::<String>(&["PING"]).is_err());
            Ok(())
        },
    );
    revoked.unwrap();
    let [first, second] = ["sc-0-rw", "sc-1-rw"]
        .map(|name| service(&stage, name).unwrap().with_password(Some("new")));
    let mut connection = second.connect().unwrap();
    let mut subscriber = connection.as_pubsub();
    subscriber.subscribe("channel").unwrap();
    first.ask::<u32>(&["PUBLISH", "channel", "across"]).unwrap();
    let message = subscriber.get_message().unwrap();
    assert_eq!(message.get_payload_bytes(), b"across");
    stage.heal_all().unwrap();
    delete(&stage);
}
