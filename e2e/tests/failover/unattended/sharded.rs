//! Every node of a cluster follows the elections in all shards.

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Story};

use super::quorum::{key_of, pass, rw_port, two_shards};
use crate::support::HEAL_TIMEOUT;

/// Fails unless a node names this master for a shard, and shows its predecessor as failed.
fn check_topology(node: Instance, shard: usize, master: Instance, former: Instance) -> Result<()> {
    let address = rw_port(master)?.address().to_string();
    let nodes: String = node.ask(&["CLUSTER", "NODES"])?;
    let is_master = |line: &str| line.contains(&address) && line.contains("master -");
    ensure!(nodes.lines().any(is_master), "{nodes}");
    ensure!(
        nodes.contains(&format!("{}@0 slave,fail", former.address())),
        "{nodes}"
    );
    if node.port != master.port {
        node.refuses(&["SET", &key_of(shard), "1"], &address)?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn redirections_definitions_and_messages_follow_the_elections_of_both_shards() -> Result<()> {
    let _story = Story::begin();
    let (cluster, shards) = two_shards()?;
    cluster.local.freeze_operator()?;
    let masters = [shards[0].fail(Signal::STOP)?, shards[1].fail(Signal::KILL)?];
    for (shard, master) in masters.into_iter().enumerate() {
        let former = shards[shard].primary.instance()?;
        for node in shards.iter().flat_map(|it| &it.replicas) {
            wait_for("the new topology", HEAL_TIMEOUT, || {
                check_topology(node.instance()?, shard, master, former).map(Some)
            })?;
        }
        pass(&key_of(shard), "elected", rw_port(master)?, master)?;
    }

    let digest: String = masters[1].ask(&["SCRIPT", "LOAD", "return 1"])?;
    wait_for("a shared script", HEAL_TIMEOUT, || {
        masters[0].ask::<u8>(&["EVALSHA", &digest, "0"]).map(Some)
    })?;
    let mut connection = masters[0].connect()?;
    let mut subscriber = connection.as_pubsub();
    subscriber.subscribe("news")?;
    masters[1].ask::<()>(&["PUBLISH", "news", "elected"])?;
    assert_eq!(
        subscriber.get_message()?.get_payload::<String>()?,
        "elected"
    );

    shards[0].signal_primary(Signal::CONT)?;
    cluster.local.thaw_operator()?;
    cluster.wait_until_equal()
}
