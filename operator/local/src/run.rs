//! Runs a resource as processes on this machine.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tandem_operator_core::error::chain;
use tandem_operator_core::page::{self, Board, FaultInjector};
use tandem_operator_core::system::random::random_hex;
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_operator_core::view::{self, Announcer};
use tandem_plan::Kind;
use tandem_plan::fleet::Fleet;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::State;
use crate::manifest::{Manifest, from_json};
use crate::resource::{Resource, to_json, validate};
use crate::runtime::backend::{Options, ProcessRuntime};

/// Default parent directory of local runtimes.
pub const DIRECTORY: &str = ".tandem";

/// Interval at which the manifest is checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_millis(200);

const UID_BYTES: usize = 16;

/// Options of `tandem local`.
#[derive(Debug, Clone)]
pub struct Local {
    /// Manifest of the resource; `None` for the built-in example.
    pub file: Option<PathBuf>,
    /// Directory for data, logs and reports; defaults to `.tandem/NAME`.
    pub directory: Option<PathBuf>,
    /// First port.
    pub base_port: Option<u16>,
    /// Delete all data first.
    pub reset: bool,
    /// Factor for all failure detection timeouts.
    pub timeout_factor: u64,
    /// Sends the log of this process to a file, because the terminal shows the table.
    pub log_to_file: fn(&Path) -> std::io::Result<()>,
}

impl Local {
    /// Returns the directory of the resource with this name.
    pub(crate) fn root(&self, name: &str) -> PathBuf {
        let given = self.directory.clone();
        given.unwrap_or_else(|| Path::new(DIRECTORY).join(name))
    }
}

/// Runs a resource until Ctrl-C or SIGTERM.
pub async fn run<K: Kind>(local: Local, manifest: Manifest) -> Result<(), Error> {
    // From here on, a signal must not end this process before the servers.
    let end = shutdown_signal();
    let mut object: K = manifest.object()?;
    let name = validate(&object, local.timeout_factor)?.name;
    let root = local.root(name.as_str());
    object.meta_mut().uid = Some(uid_in(&root, &local, &object)?);
    let valid = validate(&object, local.timeout_factor)?;
    let declared = manifest.duplications()?;
    let stored = to_json(&object)?;
    let options = Options {
        base_port: local.base_port,
        reset: local.reset,
    };
    let (runtime, opened) = ProcessRuntime::open(&root, valid.clone(), stored, &options).await?;
    let log = runtime.layout().log();
    (local.log_to_file)(&log).map_err(Error::write(&log))?;
    let (announcer, lines) = Announcer::channel();
    runtime.declare(declared);
    if local.file.is_none() {
        announcer.say("no manifest file given: running the built-in example");
    }
    announce_start(&announcer, &valid, &runtime, &opened.adopted);
    note_unused(&announcer, &manifest, &valid, runtime.layout());

    let board = Board::default();
    let (resource, managing) =
        Resource::new::<K>(runtime, valid.clone(), &board, announcer.clone())?;
    let showing = tokio::spawn(view::show(lines, resource.status.clone(), view::render));
    let runtime = Arc::clone(&resource.runtime);
    let apply = async |manifest: &Manifest| {
        let (object, declared): (K, _) = (manifest.object()?, manifest.duplications()?);
        resource.apply(object, |why| manifest.invalid(why)).await?;
        runtime.declare(declared);
        Ok("members, replicas, sync.mode, fencing, hibernation, pause, Duplications and Secrets")
    };
    tokio::select! {
        biased;
        name = end => announcer.say(format!("{name}: stopping the instances")),
        () = managing => {}
        () = reload(local.file.as_deref(), manifest, apply, &announcer) => {}
        () = serve_page(board, runtime.ports().page(), &valid, runtime.clone(), &announcer) => {}
    }
    drop(resource);
    runtime.shut_down().await;
    finish(announcer, showing).await;
    Ok(())
}

/// Announces the end, and waits until that is shown.
pub(crate) async fn finish(announcer: Announcer, showing: JoinHandle<()>) {
    announcer.say("stopped; the data is kept for the next start");
    drop(announcer);
    // Running steps may still hold an announcer, so wait only briefly for the last lines.
    if tokio::time::timeout(Duration::from_millis(200), showing)
        .await
        .is_err()
    {
        tracing::debug!("timed out waiting for the last lines of output");
    }
}

/// Returns the uid of the resource in `root`, or a new one. It must stay the same across runs, because server ids
/// are derived from it.
fn uid_in<K: Kind>(root: &Path, local: &Local, object: &K) -> Result<String, Error> {
    let previous = State::read(&Layout::new(root))?.filter(|_| !local.reset);
    // A forgotten argument must not start existing data with other settings, for example without its password.
    let is_other = |state: &State| !has_spec_of(&state.manifest, object);
    if local.file.is_none() && previous.as_ref().is_some_and(is_other) {
        return Err(Error::NotTheExample { path: root.into() });
    }
    uid_of(previous.as_ref())
}

/// Returns the uid of the resource of a previous run, or a new one.
pub(crate) fn uid_of(previous: Option<&State>) -> Result<String, Error> {
    match previous.and_then(|state| state.manifest["metadata"]["uid"].as_str()) {
        Some(uid) => Ok(uid.to_owned()),
        None => random_hex(UID_BYTES).map_err(Error::Uid),
    }
}

/// Whether a stored resource has the specification of `object`. It is decoded first, which adds the defaults of
/// fields that an earlier release did not have.
fn has_spec_of<K: Kind>(stored: &Value, object: &K) -> bool {
    let spec = |object: &K| to_json(object).ok().map(|mut json| json["spec"].take());
    from_json::<K>(stored).is_ok_and(|stored| spec(&stored) == spec(object))
}

/// Serves the live page on its usual port, or on any other if that is taken.
pub(crate) async fn serve_page(
    board: Board,
    port: u16,
    valid: &Fleet,
    faults: Arc<dyn FaultInjector>,
    announcer: &Announcer,
) {
    let addresses = [port, 0].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let bound = TcpListener::bind(addresses.as_slice()).await;
    match bound.and_then(|listener| Ok((listener.local_addr()?, listener))) {
        Ok((address, listener)) => {
            announcer.say(format!("live page: http://{address}/"));
            // The page has no login, so it must not offer actions that need a password elsewhere.
            let faults = valid.secret_name.is_none().then_some(faults);
            page::serve(listener, board, faults).await;
        }
        Err(error) => announcer.say(format!("no port for the live page: {error}")),
    }
}

/// Watches the manifest for changes. `apply` returns the names of the fields that need no restart. An invalid file
/// changes nothing. Never returns.
pub(crate) async fn reload(
    path: Option<&Path>,
    mut applied: Manifest,
    apply: impl AsyncFn(&Manifest) -> Result<&'static str, Error>,
    announcer: &Announcer,
) {
    let Some(path) = path else {
        return std::future::pending().await;
    };
    let mut previous = Ok(applied.clone());
    let mut announced = None;
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let read = Manifest::read(path, &[&applied.kind]).map_err(|error| chain(&error));
        // Act only on contents that were read twice, because the file may be half written.
        if std::mem::replace(&mut previous, read.clone()) != read {
            continue;
        }
        let error = match read {
            Ok(manifest) if manifest == applied => None,
            Ok(manifest) => {
                let outcome = apply(&manifest).await;
                if let Ok(fields) = outcome {
                    announcer.say(format!(
                        "the manifest has changed: {fields} apply now, the rest at the next start"
                    ));
                    applied = manifest;
                }
                outcome.err().map(|error| chain(&error))
            }
            Err(error) => Some(error),
        };
        if let Some(text) = error.as_ref().filter(|_| error != announced) {
            announcer.say(format!("the changed manifest is ignored: {text}"));
        }
        announced = error;
    }
}

fn announce_start(
    announcer: &Announcer,
    valid: &Fleet,
    runtime: &ProcessRuntime,
    adopted: &[tandem_api::InstanceName],
) {
    let groups = valid.groups.iter().map(|group| {
        let plural = if group.replicas == 1 { "" } else { "s" };
        format!("{} with {} replica{plural}", group.name, group.replicas)
    });
    announcer.say(format!(
        "{}: {} {}; data in {}",
        valid.name,
        if valid.is_single() {
            "group"
        } else {
            "masters"
        },
        groups.collect::<Vec<_>>().join(", "),
        runtime.layout().root().display()
    ));
    for (name, address) in runtime.ports().services() {
        announcer.say(format!("{name} on {address}"));
    }
    for name in adopted {
        announcer.say(format!("{name} was still running and is managed again"));
    }
}

/// Names the parts of the manifest that have no effect on this machine.
pub(crate) fn note_unused(
    announcer: &Announcer,
    manifest: &Manifest,
    valid: &Fleet,
    layout: &Layout,
) {
    if !manifest.skipped.is_empty() {
        let skipped = manifest.skipped.join(", ");
        announcer.say(format!(
            "skipped, because only Kubernetes uses them: {skipped}"
        ));
    }
    if valid.tls.is_some() {
        announcer.say("spec.tls needs Kubernetes: these connections are not encrypted");
    }
    for name in valid.secret_name.iter().chain(&valid.users_secret) {
        let path = layout.secret(name);
        announcer.say(format!(
            "the file {} is used instead of Secret {name}",
            path.display()
        ));
    }
}
