//! `tandem restore`. An interrupted run can be repeated.

use anyhow::{Context as _, Result, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Endpoint, full_status};
use tandem_operator_core::tools::restore::{
    IF_MISSING_VARIABLE, OWN_PARTITIONS_VARIABLE, Selection,
};
use tandem_operator_core::view::{self, Progress};

use super::archive::{Archive, Listing, Manifest};
use super::location::Location;
use super::transfer::{Outcome, keep_alive, libraries, load_functions, send};
use super::until::{self, Plan};
use super::{by_keys, sharded, users};
use crate::cluster::{Cluster, await_map};
use crate::eviction::Evictions;

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    store: Location,
    #[command(flatten)]
    endpoint: Endpoint,
    #[command(flatten)]
    selection: Selection,
    /// Succeed if the server has seen all these writes before, as it has after an earlier attempt. If the backup is
    /// converted, skip each shard that has keys and no unfinished restore
    #[arg(long, env = IF_MISSING_VARIABLE)]
    if_missing: bool,
    /// Restore only the partitions of the shard at --server, instead of the whole cluster
    #[arg(long, env = OWN_PARTITIONS_VARIABLE)]
    own_partitions: bool,
}

pub(crate) async fn run(
    RestoreOptions {
        store,
        endpoint,
        selection,
        if_missing,
        own_partitions,
    }: RestoreOptions,
) -> Result<()> {
    let archive = store.open()?;
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    await_map(&mut server).await?;
    let mut cluster = Cluster::of(&mut server, &endpoint, PASSWORD_VARIABLE).await?;
    let own = if let Some(cluster) = &mut cluster {
        ensure!(
            selection.into.is_none_or(|number| number == 0),
            "a sharded cluster has only database 0; leave out --into"
        );
        if own_partitions {
            cluster.keep_address();
        }
        sharded::data_set(&cluster.map)
    } else {
        ensure!(
            !own_partitions,
            "this server is not a shard; leave out --own-partitions"
        );
        full_status(&mut server).await?.cluster_id
    };
    let plan = keep_alive(&mut server, Box::pin(plan(&archive, &selection, &own))).await?;
    view::put(&format!(
        "restoring backup {} into {}\n",
        plan.backup.id, endpoint.server
    ));
    if plan.backup.partitions.len() != cluster.as_ref().map_or(0, |it| it.map.partitions.len()) {
        let target = by_keys::Target {
            endpoint: &endpoint,
            cluster,
            selection: &selection,
            if_missing,
        };
        return by_keys::restore(&target, &archive, plan).await;
    }
    let mut outcome = Outcome {
        if_missing,
        is_new: false,
        has_skipped: false,
        has_emptied: false,
    };
    if let Some(mut cluster) = cluster {
        return sharded::restore(&mut cluster, &archive, plan, &mut outcome).await;
    }
    let evictions = Evictions::before_restore(&mut server).await?;
    let progress = Progress::new("restoring", plan.size());
    for (saved, rest) in plan.databases {
        let number = selection.into.unwrap_or(saved);
        let sent = send(
            &mut server,
            &archive,
            (&plan.backup, rest),
            (saved, number),
            &progress,
        )
        .await;
        let restored = sent.with_context(|| format!("database {saved} was not restored"))?;
        outcome.note(&format!("database {number}"), restored);
    }
    users::restore(&mut server, &plan.users, outcome.missing_users()).await?;
    // An earlier run may have ended between the last database and the functions.
    outcome.is_new |= !plan.functions.is_empty() && libraries(&mut server).await?.is_empty();
    outcome.ensure_useful()?;
    if !plan.functions.is_empty() {
        load_functions(&mut server, &plan.functions, if_missing).await?;
        view::put("functions: restored\n");
    }
    evictions.ensure_none(&mut server).await
}

/// Chooses what to restore into a server of the data set `own`.
async fn plan(archive: &Archive, selection: &Selection, own: &str) -> Result<Plan> {
    let plan = match (selection.until, &selection.backup) {
        (Some(time), Some(id)) => {
            until::plan(archive, vec![archive.load(id).await?], time, selection).await?
        }
        (Some(time), None) => {
            let all = of_others(list(archive).await?.complete, own)?;
            until::plan(archive, all, time, selection).await?
        }
        (None, Some(id)) => Plan::of(archive, id, selection.database).await?,
        (None, None) => {
            let backup = newest(list(archive).await?, own)?;
            Plan::of(archive, &backup.id, selection.database).await?
        }
    };
    if let Some(number) = selection.database {
        ensure!(
            !plan.databases.is_empty(),
            "backup {} has no database {number}",
            plan.backup.id
        );
    }
    Ok(plan)
}

/// Lists the backups to choose from. One that the store refuses could be the right one.
async fn list(archive: &Archive) -> Result<Listing> {
    let listing = archive.list(&[]).await?;
    listing
        .ensure_complete()
        .context("no backup was chosen; repeat the command, or name one with --backup")?;
    Ok(listing)
}

/// Returns the backups of data sets other than `own`. Fails if there is none.
fn of_others(mut all: Vec<Manifest>, own: &str) -> Result<Vec<Manifest>> {
    ensure!(!all.is_empty(), "the store has no complete backup");
    all.retain(|one| one.data_set != own);
    ensure!(
        !all.is_empty(),
        "all backups are of this data set itself; restore into a new server or resource"
    );
    Ok(all)
}

/// Returns the newest backup of a data set other than the server's. Fails if the choice is ambiguous.
fn newest(listing: Listing, own: &str) -> Result<Manifest> {
    let mut all = of_others(listing.complete, own)?;
    let newest = all.remove(all.len() - 1);
    // An archiver can save a new, empty master before it has agreed on a data set with its peers.
    all.retain(|one| one.data_set == newest.data_set || one.keys > 0);
    ensure!(
        all.iter().all(|one| one.data_set == newest.data_set),
        "the store has backups of several data sets; choose one from `backup --list` with --backup"
    );
    ensure!(
        all.iter().all(|one| newest.supersedes(one)),
        "the newest backup lacks writes of an earlier one; choose one from `backup --list` with --backup"
    );
    ensure!(
        listing.unreadable.iter().all(|id| *id < newest.id),
        "the newest backup cannot be read; choose one from `backup --list` with --backup"
    );
    Ok(newest)
}
