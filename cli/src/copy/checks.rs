//! Checks the source and the target of a copy.

use anyhow::{Result, ensure};
use tandem_link::backup::Request;
use tandem_proto::Code;

use crate::exchange::info_field;
use crate::keyspace::remote::Remote;
use crate::keyspace::scan::Scan;
use crate::keyspace::sources::Sources;

/// Number of keys of the target that are looked up in the source before a copy resumes.
const SAMPLE_KEYS: usize = 500;

/// The key that the target of a cut-over has until it has taken over. No repair deletes it.
pub(super) const MARK: &[u8] = b"tandem:growing";

/// Fails unless the source is known to be a master, or a replica that has its link.
pub(super) async fn ensure_current(source: &mut Remote) -> Result<()> {
    match source.info("replication").await? {
        Some(info) => {
            let link = info_field(&info, "master_link_status");
            ensure!(
                link != Some("down"),
                "the source is a replica without a link to its master, and may lack writes; reconnect it, or accept \
                 its data with REPLICAOF NO ONE"
            );
        }
        None => ensure!(
            source.hello("role").await?.as_deref() == Some("master"),
            "the source refuses INFO, and may be a replica that lacks writes; allow INFO, or copy from the master"
        ),
    }
    Ok(())
}

/// Waits until a replica of Tandem has all writes of its primary. It can lack some although its own link is up.
pub(super) async fn await_primary(source: &mut Remote) -> Result<()> {
    let replication = source.info("replication").await?.unwrap_or_default();
    if !source.dialect.is_tandem()
        || source.is_sharded()
        || info_field(&replication, "role") != Some("slave")
    {
        return Ok(());
    }
    // The server begins a backup only then.
    let reply = source.call(&Request::Open.to_args()).await?;
    match (
        reply.to_refusal(),
        reply.as_str().and_then(|it| it.parse().ok()),
    ) {
        (Some(refusal), _) => ensure!(
            refusal.code != Code::Loading,
            "the source is a replica that may lack writes; copy from its primary, or accept its data with REPLICAOF \
             NO ONE"
        ),
        (None, Some(id)) => drop(source.call(&Request::Close(id).to_args()).await?),
        (None, None) => {}
    }
    Ok(())
}

/// Refuses a target with keys, because the copy deletes those that the source does not have.
pub(super) async fn ensure_empty(target: &mut Remote, remedy: &str) -> Result<()> {
    let mut scan = Scan::default();
    while let Some(keys) = scan.next(target).await? {
        ensure!(
            keys.iter().all(|key| key == MARK),
            "database {} of {} is not empty; {remedy}",
            target.database,
            target.address
        );
    }
    Ok(())
}

/// Refuses to resume if most keys of the target would be deleted. The source may have lost its data, or the target may
/// have got other data since.
pub(super) async fn ensure_related(sources: &mut Sources, target: &mut Remote) -> Result<()> {
    let mut scan = Scan::default();
    let mut sample = Vec::new();
    while sample.len() < SAMPLE_KEYS
        && let Some(keys) = scan.next(target).await?
    {
        sample.extend(keys.into_iter().filter(|key| key != MARK));
    }
    let sample_count = sample.len();
    ensure!(
        2 * sources.missing(sample).await?.len() <= sample_count,
        "resuming would delete most keys of {}, because the source does not have them; check both servers, and add \
         --allow-deletions if that is right",
        target.address
    );
    Ok(())
}
