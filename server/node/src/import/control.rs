//! Starts, resumes and ends imports.

use super::connection::Blocking;
use super::error::ImportError;
use super::follow::Follower;
use super::writer::Writer;
use crate::state::server::Server;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tandem_client::tls::names;
use tandem_client::{Connection, Error as ClientError};
use tandem_config::BootRole;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::identity::{StoredRole, Target};
use tandem_instance::import_state::{
    Marker, Phase, Position, Progress, Source, Task, Verification,
};
use tandem_instance::{Instance, socket};
use tandem_lock::MutexGuard;
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::LinkState;
use tandem_proto::{Code, Epoch, Wording};
use tandem_store::checked_json;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

/// File with the source of the running import. Unlike the marker, it is not replicated: it contains a password.
const FILE: &str = "import.json";
/// Interval and timeout of the check whether the primary of a replica is a Redis.
const PROBE_PERIOD: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct StoredImport {
    source: Source,
    /// Epoch of the instance when the import started.
    epoch: Epoch,
}

/// The exclusive right to start or end an import.
pub(crate) struct Control<'s> {
    server: &'s Arc<Server>,
    task: MutexGuard<'s, Option<Task>>,
}

impl<'s> Control<'s> {
    pub(crate) fn lock(server: &'s Arc<Server>) -> Self {
        let task = server.instance.import.task.lock();
        Self { server, task }
    }

    /// Starts an import, or continues the current one with another source.
    pub(crate) fn start(&mut self, source: Source, replaces: bool) -> Result<(), ImportError> {
        let instance = &self.server.instance;
        let meta = instance.meta();
        if instance.shards.is_enabled() {
            return Err(ImportError::Sharded);
        }
        if !instance.is_writable() || instance.config.read().hub {
            return Err(ImportError::NotMaster);
        }
        match instance.import.marker() {
            Some(marker) if marker.server_id != meta.server_id => {
                return Err(ImportError::OtherImporter);
            }
            None if has_keys(instance) && !replaces => return Err(ImportError::NotEmpty),
            _ => {}
        }
        let position = self.halt();
        let old = instance.import.marker();
        let marker = Marker {
            source: source.target.clone(),
            is_incomplete: old
                .as_ref()
                .is_some_and(|old| old.is_incomplete || old.instance_id != meta.instance_id),
            awaits_snapshot: old.as_ref().is_none_or(|old| old.awaits_snapshot),
            loaded: old.map_or_default(|old| old.loaded),
            instance_id: meta.instance_id,
            server_id: meta.server_id,
        };
        self.store(Some(&StoredImport {
            source: source.clone(),
            epoch: meta.epoch,
        }))?;
        Writer::new(self.server).set_marker(Some(&marker))?;
        instance.import.progress.lock().phase = Phase::Connecting;
        let (server, cancel) = (Arc::clone(self.server), CancellationToken::new());
        let blocking = Blocking {
            runtime: server.runtime.clone(),
            cancel: cancel.clone(),
        };
        let follow = move || {
            let (server, blocking) = (&*server, &blocking);
            Follower {
                server,
                source,
                blocking,
                marker,
                position,
            }
            .run()
        };
        let thread = std::thread::Builder::new().name("tandem-import".to_owned());
        // The thread loads the Lua functions of the source, which needs a large stack.
        let thread = thread.stack_size(tandem_script::STACK_BYTES);
        let thread = thread.spawn(follow).map_err(ImportError::System)?;
        *self.task = Some(Task { cancel, thread });
        Ok(())
    }

    /// Imports as `REPLICAOF` does, with the settings for replication.
    pub(crate) fn replicate(&mut self, target: Target) -> Result<(), ImportError> {
        let is_encrypted = self.server.instance.config.read().tls_replication;
        self.start(
            Source {
                target,
                credentials: None,
                is_encrypted,
                verification: Verification::Configured,
            },
            true,
        )
    }

    /// Ends the import, so that all masters accept writes.
    pub(crate) fn cut_over(&mut self, is_forced: bool) -> Result<(), ImportError> {
        let instance = &self.server.instance;
        let check = || match instance.import.marker().filter(|_| !is_forced) {
            _ if !instance.is_writable() => Err(ImportError::NotMaster),
            Some(marker) if marker.instance_id != instance.meta().instance_id => {
                Err(ImportError::OtherImporter)
            }
            Some(marker) if marker.is_incomplete => Err(ImportError::Incomplete),
            _ => Ok(()),
        };
        check()?;
        self.halt();
        // A snapshot may have begun meanwhile.
        check()?;
        self.store(None)?;
        Writer::new(self.server).set_marker(None)?;
        tracing::info!("import ended, accepting writes");
        Ok(())
    }

    /// Resumes an import after a restart. That deletes all keys, so it is left to the administrator if another
    /// instance could have ended the import and accepted writes meanwhile.
    pub(crate) fn resume(&mut self) -> Result<(), ImportError> {
        let instance = &self.server.instance;
        instance.import.refresh(&instance.store)?;
        if !is_importer(instance) {
            return Ok(());
        }
        let text = instance
            .file
            .read_other(FILE)
            .map_err(ImportError::System)?;
        match text.and_then(|text| checked_json::decode::<StoredImport>(&text).ok()) {
            Some(stored) if stored.epoch == instance.meta().epoch && !instance.is_shared() => {
                self.start(stored.source, true)?;
            }
            _ => tracing::error!("import was interrupted; restart or stop it with TANDEM IMPORT"),
        }
        Ok(())
    }

    /// Ends the thread, and returns the position from which another one can continue.
    fn halt(&mut self) -> Option<Position> {
        let task = self.task.take()?;
        task.cancel.cancel();
        let position = task.thread.join().ok().flatten();
        *self.server.instance.import.progress.lock() = Progress::default();
        position
    }

    /// Ends the thread and keeps the marker.
    pub(crate) fn interrupt(&mut self) {
        self.halt();
    }

    fn store(&self, stored: Option<&StoredImport>) -> Result<(), ImportError> {
        let text = checked_json::encode(&stored);
        let file = &self.server.instance.file;
        text.and_then(|text| file.replace_other(FILE, &text))
            .map_err(ImportError::System)
    }
}

fn has_keys(instance: &Instance) -> bool {
    instance.store.selectable().any(|one| one.cells.keys() > 0)
}

fn is_importer(instance: &Instance) -> bool {
    let marker = instance.import.marker();
    instance.is_writable()
        && marker.is_some_and(|marker| marker.instance_id == instance.meta().instance_id)
}

/// Reads the marker, and interrupts the import after a change of role or a cut-over on another master.
pub(crate) fn review(server: &Arc<Server>) {
    let instance = &server.instance;
    if let Err(error) = instance.import.refresh(&instance.store) {
        let error = &error as &dyn std::error::Error;
        tracing::debug!(error, "failed to read the state of the import");
    }
    if let Some(task) = instance.import.task.try_lock()
        && task.is_some()
        && !is_importer(instance)
    {
        tracing::error!("import was interrupted by a change of role or by another master");
        Control { server, task }.interrupt();
    }
}

/// Turns a replica into an importing master when its primary turns out to be a Redis. Instances of an operator are
/// exempt: a Redis that gets the address of a lost pod must not replace their data.
pub(crate) async fn watch_primary(server: Arc<Server>) {
    let (instance, errors) = (&server.instance, LogLimiter::new());
    while instance.config.read().boot_role == BootRole::Auto {
        tokio::time::sleep(PROBE_PERIOD).await;
        let (generation, meta) = (instance.generation(), instance.meta());
        let Some(target) = meta.follow.filter(|_| meta.role == StoredRole::Replica) else {
            continue;
        };
        let (links, _) = server.links().map_or_default(|links| links.status());
        if links.iter().any(|link| link.state != LinkState::Connecting) {
            continue;
        }
        let answer = tokio::time::timeout(PROBE_TIMEOUT, is_redis(instance, &target)).await;
        if matches!(answer, Ok(Ok(true)))
            && let Err(error) = tokio::task::block_in_place(|| promote(&server, generation, target))
            && errors.admit().is_some()
        {
            tracing::error!(error, "failed to start the import");
        }
    }
}

/// Starts the import, unless the role has changed since `generation`.
fn promote(server: &Arc<Server>, generation: u64, target: Target) -> Result<(), String> {
    let (mut control, instance) = (Control::lock(server), &server.instance);
    if instance.generation() != generation {
        return Ok(());
    }
    if instance.shards.is_enabled() {
        return Err(ImportError::Sharded.into_line());
    }
    let is_requested = instance.import.requested.lock().as_ref() == Some(&target);
    if !is_requested && instance.import.marker().is_none() && has_keys(instance) {
        return Err(format!(
            "`{target}` is a Redis, and an import would delete the keys of this instance; confirm it with \
             REPLICAOF HOST PORT, or keep them with REPLICAOF NO ONE"
        ));
    }
    instance.import.while_starting(|| {
        // Until the marker is stored, only `replicaof` can keep this instance from restarting as a master.
        let configured = instance.meta().configured_primaries;
        let store = |known| {
            let stored = instance.update(|meta| meta.configured_primaries = known);
            stored.map_err(|error| error.to_string())
        };
        store(Some(Vec::new()))?;
        let promoted = instance.become_writer(instance.meta().epoch.next());
        let started = promoted
            .map_err(|error| error.to_string())
            .and_then(|_| control.replicate(target).map_err(ImportError::into_line));
        store(configured).and(started)
    })
}

/// Whether a server does not know the command `TANDEM`.
///
/// Valkey reveals that only after `AUTH`. The password is sent only to such a server: Tandem and Redis reject an
/// unknown command without it. One whose certificate lacks its name gets no password, and the import reports that.
pub(crate) async fn is_redis(instance: &Instance, target: &Target) -> Result<bool, ClientError> {
    let is_encrypted = instance.config.read().tls_replication;
    let socket = socket::dial(instance, &target.host, target.port, is_encrypted).await?;
    let is_named = match &socket {
        Either::Left(_) => true,
        Either::Right(session) => names(
            session.get_ref().1.peer_certificates().unwrap_or_default(),
            &target.host,
        ),
    };
    // Only the error replies matter, so a long status need not be read.
    let mut connection = Connection::new(socket).with_reply_bytes_max(4 << 10);
    let mut error_of = async |args: &[&str]| match connection.call(args, PROBE_TIMEOUT).await {
        Err(ClientError::Refused(refusal)) => Ok(Some(refusal.code)),
        result => result.map(|_| None),
    };
    if error_of(&["TANDEM-PROBE"]).await? == Some(Code::NoAuth)
        && let Some(password) = instance.password_of(target)
    {
        if !is_named {
            return Ok(true);
        }
        let user = instance.config.read().masteruser.clone();
        match &user {
            Some(user) => error_of(&["AUTH", user, password.expose()]).await?,
            None => error_of(&["AUTH", password.expose()]).await?,
        };
    }
    let reply = connection
        .call(&AdminCommand::Status.to_args(), PROBE_TIMEOUT)
        .await;
    let Err(ClientError::Refused(refusal)) = reply else {
        return Ok(false);
    };
    Ok(refusal.wording() == Some(Wording::UnknownCommand))
}
