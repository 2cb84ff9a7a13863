//! The state of a cut-over, which needs no file. The source records its successor, and the target has a
//! [mark](MARK) while it may be overwritten. So a source that has forgotten the cut-over cannot undo later writes.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_proto::admin::{AdminCommand, CutOverCommand};
use tandem_proto::shards::Successor;
use tandem_proto::value::Value;
use tandem_proto::{Address, parse_host};

use super::checks::{MARK, ensure_empty, ensure_related};
use crate::exchange::word;
use crate::keyspace::databases::other_databases;
use crate::keyspace::remote::Remote;
use crate::keyspace::router::Topology;
use crate::keyspace::sources::Sources;

pub(super) async fn call(source: &mut Remote, command: CutOverCommand) -> Result<Value> {
    source.call(&AdminCommand::CutOver(command).to_args()).await
}

/// Parses the value of `--redirect-to`.
pub(super) fn parse_address(text: &str) -> Result<Address> {
    let (host, port) = text.rsplit_once(':').context("the port is missing")?;
    Ok(Address {
        host: parse_host(host).context("the host is invalid")?.into(),
        port: port.parse().context("the port is invalid")?,
    })
}

/// Returns the id of the target, and an address that outlasts its failovers and moves.
pub(super) fn cluster_of(target: &Remote) -> Result<(String, Address)> {
    let Some(Topology::Shards(cluster)) = target.router.as_ref().map(|it| &it.topology) else {
        bail!("--hand-over needs a ShardedCluster at --server");
    };
    let first = cluster
        .map
        .shards
        .values()
        .next()
        .context("the map has no shard")?;
    Ok((cluster.map.id.clone(), first.primary.clone()))
}

/// Returns the cluster that a Tandem server has recorded, or the reason why it cannot tell.
pub(super) async fn successor(source: &mut Remote) -> Result<Option<Successor>> {
    match call(source, CutOverCommand::Status).await? {
        Value::Error(text) => bail!(
            "{} cannot hand over its keys; it has to be a current Tandem: {text}",
            source.address
        ),
        reply => Ok(serde_json::from_slice(&word(reply)?)?),
    }
}

/// Makes sure that the target has no keys but those of an earlier attempt. Returns whether that was completed.
pub(super) async fn begin(
    sources: &mut Sources,
    target: &mut Remote,
    allow_deletions: bool,
) -> Result<bool> {
    let source = sources.first();
    let (id, _) = cluster_of(target)?;
    let recorded = successor(source).await?.filter(|it| it.cluster == id);
    if recorded.as_ref().is_some_and(|it| it.address.is_some()) {
        return target.ask(&[b"DEL", MARK]).await.map(|_| true);
    }
    ensure_one_database(source).await?;
    let is_marked = target.ask(&[b"EXISTS", MARK]).await?.as_integer() == Some(1);
    if !is_marked || recorded.is_none() {
        ensure_empty(target, "use a new cluster, unless this one has taken over").await?;
    } else if !allow_deletions {
        ensure_related(sources, target).await?;
    }
    let source = sources.first();
    target
        .ask(&[b"SET", MARK, source.address.as_bytes()])
        .await?;
    source
        .ask(&AdminCommand::CutOver(CutOverCommand::Begin(id)).to_args())
        .await?;
    Ok(false)
}

pub(super) async fn ensure_one_database(source: &mut Remote) -> Result<()> {
    let others = other_databases(source, &BTreeSet::from([source.database]))
        .await?
        .context("the source refuses INFO; allow it")?;
    ensure!(
        source.database == 0 && others.is_empty(),
        "a cluster has only database 0; move or delete the source's keys in the others"
    );
    Ok(())
}
