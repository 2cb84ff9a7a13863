//! The resource of one seed: one runtime, or two with a duplication.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use fastrand::Rng;
use tandem_e2e::driver::health::{self, Copies};
use tandem_e2e::story::{Instance, Proxy};
use tandem_e2e::wait::wait_until;

use crate::driver::disk::Disk;
use crate::duplication::Site;

pub(super) const ABSENCE_BOUND: Duration = Duration::from_secs(2);
pub(super) const RETURN_TIMEOUT: Duration = Duration::from_secs(15);
/// Index of the cluster `bj`, which is the writer if there is only one.
pub(super) const WRITER: usize = 0;
/// Index of the cluster `tj`.
pub(super) const STANDBY: usize = 1;
/// Size of every quorum.
const VOTER_COUNT: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Pair,
    Hub,
    /// A duplication in which both clusters write.
    AllWrite,
    /// A duplication with one writer.
    OneWriter,
}

pub(super) struct World {
    pub(super) kind: Kind,
    pub(super) disk: Disk,
    pub(super) clusters: Vec<Site>,
    /// The connection between two clusters.
    pub(super) line: Option<Proxy>,
    description: String,
}

impl World {
    pub(super) fn draw(seed: u64, random: &mut Rng) -> Self {
        let kind = [Kind::Pair, Kind::Hub, Kind::AllWrite, Kind::OneWriter][(seed % 4) as usize];
        let replicas = random.u8(0..=1);
        let (resource, shape) = match kind {
            Kind::Pair => ("DoubleMaster", format!("replicasPerMaster: {replicas}")),
            Kind::Hub => {
                let members =
                    ["a", "b", "c"].map(|it| format!("{{name: {it}, replicas: {replicas}}}"));
                ("HubCluster", format!("members: [{}]", members.join(", ")))
            }
            _ if replicas == 0 => ("DoubleMaster", "replicasPerMaster: 0".to_owned()),
            _ => ("SingleMaster", "replicas: 2".to_owned()),
        };
        // The runtime must not restart the suspended processes of a lost site.
        let spec = format!(
            "{shape}, failover: {{restartHungMs: 600000}}, \
             config: {{member-absence-bound: '{}', return-timeout: '{}'}}",
            ABSENCE_BOUND.as_secs(),
            RETURN_TIMEOUT.as_secs()
        );
        let mut clusters = vec![Site::start(resource, &spec)];
        let mut line = None;
        if matches!(kind, Kind::AllWrite | Kind::OneWriter) {
            clusters.push(Site::start(resource, &spec));
            let writer = if kind == Kind::OneWriter {
                "--writer bj"
            } else {
                ""
            };
            let options = format!("--remote-kind {resource} {writer}");
            let proxy = line.insert(clusters[WRITER].line());
            clusters[WRITER].invite(&clusters[STANDBY], proxy, &options);
        }
        Self {
            kind,
            disk: Disk::of(seed),
            clusters,
            line,
            description: format!("{kind:?}, {resource} with {shape}"),
        }
    }

    pub(super) fn instances(&self) -> Result<Vec<Instance>> {
        let mut all = Vec::new();
        for cluster in &self.clusters {
            all.extend(cluster.local.instances()?);
        }
        Ok(all)
    }

    /// Waits until the resource has healed. See [`health::heals`].
    pub(super) fn heals(&self, is_quiet: bool) -> Result<()> {
        health::heals(self.disk.heal_limit(), is_quiet, || {
            for cluster in &self.clusters {
                self.check_status(cluster)?;
            }
            let is_switched = self.kind == Kind::OneWriter && self.has_writer("tj").is_ok();
            let writer = if is_switched { STANDBY } else { WRITER };
            Ok(vec![Copies {
                entrances: vec![self.clusters[writer].rw],
                instances: self.instances()?,
                voter_count: VOTER_COUNT,
                databases: vec![0],
                tag: String::new(),
            }])
        })
    }

    fn check_status(&self, cluster: &Site) -> Result<()> {
        let report = cluster.local.report()?;
        ensure!(report.is("Ready") && report.is("Redundant"), "{report:?}");
        if self.line.is_some() {
            let status = cluster.duplication();
            let mut conditions = status["conditions"].as_array().into_iter().flatten();
            let is_ready = conditions.any(|it| it["type"] == "Ready" && it["status"] == "True");
            ensure!(is_ready, "the duplication has {status}");
        }
        Ok(())
    }

    /// Fails unless both clusters name this writer.
    pub(super) fn has_writer(&self, name: &str) -> Result<()> {
        for cluster in &self.clusters {
            let status = cluster.duplication();
            ensure!(status["writer"] == name, "the duplication has {status}");
        }
        Ok(())
    }

    /// Makes the standby the writer, with one edit.
    pub(super) fn force_switchover(&self) {
        self.clusters[STANDBY].edit(|text| {
            let text = text.replace("writer: bj", "writer: tj");
            text.replace("force: false", "force: true")
        });
    }

    /// Reverts that edit, and waits for its effect.
    pub(super) fn switch_back(&self) -> Result<()> {
        self.clusters[STANDBY].edit(|text| {
            let text = text.replace("writer: tj", "writer: bj");
            text.replace("force: true", "force: false")
        });
        wait_until("bj is the writer again", self.disk.heal_limit(), || {
            self.has_writer("bj")
        })
    }

    /// Saves the logs and the data, and returns a text that says where.
    pub(super) fn keep_logs(&self) -> String {
        let kept = tempfile::Builder::new()
            .prefix("tandem-driver-")
            .tempdir()
            .unwrap()
            .keep();
        for (cluster, name) in self.clusters.iter().zip(["bj", "tj"]) {
            let directory = kept.join(name);
            std::fs::create_dir(&directory).unwrap();
            // Files come and go during the copy.
            cluster.local.save_logs(&directory).ok();
        }
        format!("see {}", kept.display())
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.description, self.disk)
    }
}
