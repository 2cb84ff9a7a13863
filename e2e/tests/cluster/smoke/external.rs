//! A client outside of the cluster, which knows only node ports, follows a move and a failover.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tandem_api::SingleMaster;
use tandem_api::instances::{InstanceAddress, MemberStatus};
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{Operator, Stage, wait_until};
use tandem_e2e::story::Instance;

use crate::sharded::{password, resize, template};

const KEYS: u32 = 30;

/// Returns the instances of the first shard, when it has a master and all have an external address.
fn members(stage: &Stage) -> Result<Vec<(MemberStatus, InstanceAddress)>> {
    wait_until("external addresses", HEAL_LIMIT, || {
        let status = stage
            .get::<SingleMaster>("sc-0")?
            .status
            .context("no status")?;
        ensure!(status.members.iter().any(|it| it.writable), "no master");
        let with_address = |it: MemberStatus| Some((it.clone(), it.external_address?));
        let all: Option<Vec<_>> = status.members.into_iter().map(with_address).collect();
        all.context("an address is missing")
    })
}

struct Outsider {
    password: &'static str,
}

impl Outsider {
    fn at(&self, host: &str, port: Option<u16>) -> Result<Instance> {
        let address = SocketAddr::new(host.parse()?, port.context("no port")?);
        ensure!(address.port() >= 30_000, "{address} is no node port");
        Ok(Instance::on(address.ip(), address.port()).with_password(Some(self.password)))
    }

    /// Sends a command to a node, and follows its redirection.
    fn ask(&self, seed: &InstanceAddress, words: &[&str]) -> Result<String> {
        wait_until("an answer", HEAL_LIMIT, || {
            let node = self.at(&seed.host, seed.port)?;
            node.ask(words).or_else(|error| {
                let redirection = error
                    .downcast_ref()
                    .and_then(redis::RedisError::redirect_node);
                let to: SocketAddr = redirection.with_context(|| error.to_string())?.0.parse()?;
                self.at(&to.ip().to_string(), Some(to.port()))?.ask(words)
            })
        })
    }

    /// Waits until a Sentinel names the master with this address.
    fn await_master(&self, sentinel: &InstanceAddress, master: &InstanceAddress) -> Result<()> {
        wait_until("the master", HEAL_LIMIT, || {
            let sentinel = self.at(&sentinel.host, sentinel.sentinel_port)?;
            let (host, port): (String, u16) =
                sentinel.ask(&["SENTINEL", "get-master-addr-by-name", "mymaster"])?;
            ensure!(
                (&host, Some(port)) == (&master.host, master.rw_port),
                "{host}:{port}"
            );
            Ok(())
        })
    }
}

#[test]
#[ignore = "needs a cluster"]
fn a_client_outside_of_the_cluster_follows_a_move_and_a_failover() -> Result<()> {
    let stage = Stage::begin("external")?;
    let _operator = Operator::install_with(&stage, &["replicas=1"])?;
    let mut template = template(1);
    template["externalAccess"] = json!({"type": "NodePort"});
    resize(&stage, &template, 1)?;
    let client = Outsider {
        password: password(&stage)?.leak(),
    };
    let mut members = members(&stage)?;
    members.sort_by_key(|(member, _)| member.writable);
    let [(replica, survivor), (primary, first)] = &members[..] else {
        anyhow::bail!("{members:?}");
    };
    let keys = || (0..KEYS).map(|number| format!("key-{number}"));
    for key in keys() {
        client.ask(survivor, &["SET", &key, &key])?;
    }
    client.await_master(survivor, first)?;

    resize(&stage, &template, 2)?;
    stage.hang(&primary.name)?;
    for key in keys() {
        ensure!(client.ask(survivor, &["GETSET", &key, "later"])? == key);
    }
    client.await_master(survivor, survivor)?;

    let inside = stage
        .tunnel(&replica.name)?
        .with_password(Some(client.password));
    let name = format!("{}.sc-0.{}.svc", replica.name, stage.namespace());
    let nodes: String = inside.ask(&["CLUSTER", "NODES"])?;
    ensure!(
        nodes.contains(&format!("{name}:5379@0 myself,master")),
        "{nodes}"
    );
    stage.resume(&primary.name)
}
