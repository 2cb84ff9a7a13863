//! The directory that explains a failed seed: its steps, the history of its status, and the log of every container.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tandem_api::FleetStatus;
use tandem_e2e::cluster::Stage;
use tandem_e2e::story::begin::timestamp;

const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// Drop removes the directory, unless the seed has failed or `TANDEM_DRIVER_EVIDENCE` is set.
pub(super) struct Evidence<'a> {
    stage: &'a Stage,
    directory: PathBuf,
    is_kept: Cell<bool>,
    /// The last summary of each resource's status.
    summaries: RefCell<BTreeMap<String, String>>,
    stop: Sender<()>,
    copier: Option<JoinHandle<()>>,
}

impl<'a> Evidence<'a> {
    pub(super) fn collect(stage: &'a Stage) -> Result<Self> {
        let given = std::env::var_os("TANDEM_DRIVER_EVIDENCE");
        let is_kept = Cell::new(given.is_some());
        let parent = given.map_or_else(std::env::temp_dir, PathBuf::from);
        let directory = parent.join(stage.namespace());
        let logs = directory.join("logs");
        std::fs::create_dir_all(&logs)?;
        stage.says(format_args!("evidence: {}", directory.display()));

        // See `e2e/cluster/lib/settings.sh`.
        let state = stage
            .cluster()
            .kubeconfig()
            .and_then(|it| it.ancestors().nth(2));
        let nodes = state.context("the cluster has no directory")?.join("data");
        let prefix = format!("{}_", stage.namespace());
        let (stop, stopped) = channel();
        let copier = std::thread::spawn(move || copy_logs(&nodes, &prefix, &logs, &stopped));
        Ok(Self {
            stage,
            directory,
            is_kept,
            summaries: RefCell::default(),
            stop,
            copier: Some(copier),
        })
    }

    /// Prints and records a step.
    pub(super) fn note(&self, step: impl Display) {
        let line = format!("{} {step}", timestamp());
        self.stage.says(&line);
        self.append("steps.log", &line);
    }

    /// Records a status if a condition, a role or a node has changed.
    pub(super) fn note_status(&self, name: &str, status: &FleetStatus) {
        let mut words: Vec<String> = status
            .conditions
            .iter()
            .map(|it| it.reason.clone())
            .collect();
        for member in &status.members {
            let node = member.node.as_deref().unwrap_or("none");
            words.push(format!("{}:{}@{node}", member.name, member.role));
        }
        let summary = words.join(" ");
        let before = self
            .summaries
            .borrow_mut()
            .insert(name.to_owned(), summary.clone());
        if before.as_ref() != Some(&summary) {
            self.append("steps.log", &format!("{}     {summary}", timestamp()));
            self.append(&format!("{name}.jsonl"), &json!(status).to_string());
        }
    }

    /// Saves the objects of one kind.
    pub(super) fn save_all<K>(&self)
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
            + Clone
            + Debug
            + DeserializeOwned
            + Serialize,
    {
        self.save(
            &K::plural(&()),
            self.stage.list::<K>("").map(|all| json!(all)),
        );
    }

    /// Saves a value, or the reason why it is missing.
    pub(super) fn save(&self, name: &str, value: Result<Value>) {
        let value = value.unwrap_or_else(|error| format!("{error:#}").into());
        self.append(&format!("{name}.json"), &format!("{value:#}"));
    }

    pub(super) fn keep(&self) -> &Path {
        self.is_kept.set(true);
        &self.directory
    }

    fn append(&self, name: &str, line: &str) {
        let file = open_to_append(&self.directory.join(name));
        if let Err(error) = file.and_then(|mut it| writeln!(it, "{line}")) {
            self.stage
                .says(format_args!("failed to write `{name}`: {error}"));
        }
    }
}

impl Drop for Evidence<'_> {
    fn drop(&mut self) {
        self.stop.send(()).ok();
        if let Some(copier) = self.copier.take() {
            copier.join().ok();
        }
        if !self.is_kept.get() && !std::thread::panicking() {
            std::fs::remove_dir_all(&self.directory).ok();
        }
    }
}

/// Appends the logs of a namespace to one file for each pod name and node.
///
/// It reads the disks of the nodes, which needs no API server. The files stay open, so that the last lines of a
/// deleted pod are copied too.
fn copy_logs(nodes: &Path, prefix: &str, logs: &Path, stopped: &Receiver<()>) {
    let mut by_inode: BTreeMap<u64, (File, PathBuf)> = BTreeMap::new();
    let mut is_running = true;
    while is_running {
        is_running = stopped.recv_timeout(COPY_INTERVAL) == Err(RecvTimeoutError::Timeout);
        for (source, name) in find_logs(nodes, prefix) {
            if let Ok(file) = File::open(source)
                && let Ok(metadata) = file.metadata()
            {
                by_inode
                    .entry(metadata.ino())
                    .or_insert((file, logs.join(name)));
            }
        }
        for (source, target) in by_inode.values_mut() {
            open_to_append(target)
                .and_then(|mut it| std::io::copy(source, &mut it))
                .ok();
        }
    }
}

/// Returns the files `NODE/logs/NAMESPACE_POD_UID/CONTAINER/*.log`, each with the name of its copy.
fn find_logs(nodes: &Path, prefix: &str) -> Vec<(PathBuf, String)> {
    let entries = |directory: PathBuf| std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut found = Vec::new();
    for node in entries(nodes.to_owned()) {
        for pod in entries(node.path().join("logs")) {
            let folder = pod.file_name().to_string_lossy().into_owned();
            let Some((name, _uid)) = folder
                .strip_prefix(prefix)
                .and_then(|it| it.split_once('_'))
            else {
                continue;
            };
            let copy = format!("{name}.{}.log", node.file_name().to_string_lossy());
            for file in entries(pod.path()).flat_map(|it| entries(it.path())) {
                if file.path().extension().is_some_and(|it| it == "log") {
                    found.push((file.path(), copy.clone()));
                }
            }
        }
    }
    found
}

fn open_to_append(path: &Path) -> std::io::Result<File> {
    File::options().create(true).append(true).open(path)
}
