//! `tandem local` for a `ShardedCluster`.

use std::sync::Arc;

use tandem_api::{DoubleMaster, Object as _, ShardedCluster, SingleMaster};
use tandem_operator_core::page::Board;
use tandem_operator_core::sharding::ShardController;
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_operator_core::view::{self, Announcer};
use tandem_plan::Kind;
use tandem_plan::fleet::Fleet;
use tandem_plan::sharding::Sharding;
use tandem_proto::ShardId;
use tokio::sync::watch;

use super::runtime::{Setting, Shards};
use super::template::{self, DUPLICATED_SHARDS_MAX, SHARDS_MAX};
use crate::error::Error;
use crate::files::state::{PublishedStatus, State};
use crate::manifest::{Manifest, from_json};
use crate::net::ports::{BASE_DEFAULT, Ports};
use crate::process::table::ProcessId;
use crate::resource::{UNDO_OR_RESTART, needs_restart, to_json, validate};
use crate::run::{Local, finish, note_unused, reload, serve_page, uid_of};
use crate::runtime::directory::take;

/// Runs a cluster until Ctrl-C or SIGTERM.
pub(crate) async fn run(local: Local, manifest: Manifest) -> Result<(), Error> {
    let cluster: ShardedCluster = manifest.object()?;
    match template::kind(&cluster) {
        DoubleMaster::KIND => Box::pin(run_with::<DoubleMaster>(local, manifest, cluster)).await,
        _ => Box::pin(run_with::<SingleMaster>(local, manifest, cluster)).await,
    }
}

async fn run_with<K: Kind>(
    local: Local,
    manifest: Manifest,
    mut cluster: ShardedCluster,
) -> Result<(), Error> {
    // From here on, a signal must not end this process before the servers.
    let end = shutdown_signal();
    let (mut wanted, fleet) = check::<K>(&manifest, &cluster)?;
    let (name, stored) = (wanted.name.clone(), to_json(&cluster)?);
    let (layout, _lock, before) = take(&local.root(&name), &name, &stored, local.reset).await?;
    if let Some(before) = before.as_ref().filter(|_| !layout.shards().is_empty()) {
        let before = from_json(&before.manifest);
        let path = layout.state();
        let before = before.map_err(|source| Error::Decode { path, source })?;
        check_fixed(&manifest, &before, &cluster)?;
    }
    wanted.uid = uid_of(before.as_ref())?;
    cluster.metadata.uid = Some(wanted.uid.clone());
    let base_port = local.base_port.or(before.map(|state| state.base_port));
    let base_port = base_port.unwrap_or(BASE_DEFAULT);
    let ports = Ports::new(base_port, &fleet, &[])?;
    PublishedStatus::forget(&layout)?;
    State::new(&name, &ports, ProcessId::own(), to_json(&cluster)?).write(&layout)?;
    (local.log_to_file)(&layout.log()).map_err(Error::write(&layout.log()))?;

    let ((announcer, lines), board) = (Announcer::channel(), Board::default());
    announcer.say(format!(
        "{name}: {} partitions; data in {}",
        wanted.partitions,
        layout.root().display()
    ));
    note_unused(&announcer, &manifest, &fleet, &layout);
    let setting = Setting {
        layout,
        base_port,
        timeout_factor: local.timeout_factor,
        board: board.clone(),
        announcer: announcer.clone(),
        declared: manifest.duplications()?,
    };
    let shards = Arc::new(Shards::<K>::open(setting, &wanted).await?);
    // The first shard is never removed.
    announcer.say(format!("connect with: redis-cli -c -p {base_port}"));
    let showing = tokio::spawn(view::show(lines, shards.status(), view::render_cluster));
    let (desired, specification) = watch::channel(Arc::new(wanted));
    let mut controller = ShardController::new(specification, Arc::clone(&shards), Vec::new());
    let apply = async |manifest: &Manifest| {
        let next = changed(manifest, &cluster, &shards)?;
        shards.declare(manifest.duplications()?);
        desired.send_replace(Arc::new(next));
        Ok(
            "shards, balance, replicas, sync.mode, fencing, hibernation, pause, Duplications and Secrets",
        )
    };
    tokio::select! {
        biased;
        name = end => announcer.say(format!("{name}: stopping the instances")),
        () = controller.run() => {}
        () = reload(local.file.as_deref(), manifest, apply, &announcer) => {}
        () = serve_page(board, ports.page(), &fleet, shards.clone(), &announcer) => {}
    }
    shards.shut_down().await;
    drop((controller, shards));
    finish(announcer, showing).await;
    Ok(())
}

/// Validates a cluster. Also returns the specification of its last shard, which has the longest name.
fn check<K: Kind>(
    manifest: &Manifest,
    cluster: &ShardedCluster,
) -> Result<(Sharding, Fleet), Error> {
    let (shards_max, case) = if manifest.duplications()?.objects.is_empty() {
        (SHARDS_MAX, "")
    } else {
        (DUPLICATED_SHARDS_MAX, " with a Duplication")
    };
    let wanted = Sharding::of(cluster).map_err(|problem| manifest.invalid(problem))?;
    if wanted.grow_from.is_some() {
        let problem =
            "`tandem local` runs no Jobs; remove spec.growFrom, and run `tandem copy --hand-over`";
        return Err(manifest.invalid(problem.to_owned()));
    }
    if wanted.shards > shards_max {
        let problem =
            format!("`tandem local` has ports for {shards_max} shards{case}; lower spec.shards");
        return Err(manifest.invalid(problem));
    }
    let last: K = template::shard(&wanted, ShardId(wanted.shards - 1))?;
    let fleet = validate(&last, 1)?;
    Ok((wanted, fleet))
}

/// Rejects changes that the existing data contradicts.
fn check_fixed(
    manifest: &Manifest,
    old: &ShardedCluster,
    new: &ShardedCluster,
) -> Result<(), Error> {
    let fixed = |cluster: &ShardedCluster| (cluster.spec.partitions, template::kind(cluster));
    let (partitions, kind) = fixed(old);
    if fixed(new) == (partitions, kind) {
        return Ok(());
    }
    Err(manifest.invalid(format!(
        "the data has {partitions} partitions in shards of the kind {kind}, and neither can change; \
         undo that, or start with another --dir"
    )))
}

/// Returns the cluster in a changed manifest, if the running shards can follow it.
fn changed<K: Kind>(
    manifest: &Manifest,
    started: &ShardedCluster,
    shards: &Shards<K>,
) -> Result<Sharding, Error> {
    let mut cluster: ShardedCluster = manifest.object()?;
    cluster.metadata.uid.clone_from(&started.metadata.uid);
    check_fixed(manifest, started, &cluster)?;
    let (wanted, mut new) = check::<K>(manifest, &cluster)?;
    let refuse = |change: &str| Err(manifest.invalid(format!("{change}; {UNDO_OR_RESTART}")));
    if cluster.metadata.name != started.metadata.name {
        return refuse("metadata.name has changed");
    }
    for running in shards.specifications() {
        // A new shard would start with credentials that the others do not have.
        if (&running.secret_name, &running.users_secret) != (&new.secret_name, &new.users_secret) {
            return refuse("auth has changed");
        }
        new.name.clone_from(&running.name);
        if let Some(change) = needs_restart(&running, &new) {
            return refuse(&change);
        }
    }
    Ok(wanted)
}
