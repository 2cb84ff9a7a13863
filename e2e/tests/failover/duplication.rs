//! Two runtimes as two clusters. `bj` invites, and `tj` connects to it through a proxy.

mod copy;
mod external;
mod rebuilt;
mod restored;
mod sharded;
mod soak;
mod switchover;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::Proxy;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::ports::LINK_OFFSET;
use tandem_e2e::story::{Instance, Ledger, Local, Story, Writers, wait_until_equal};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

use crate::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, status_json, tandem, write_manifest};

const PACE: Pace = Pace {
    pause: Duration::from_millis(1),
    timeout: Duration::from_secs(5),
};

/// A cluster with a resource called `dm`, and its manifest.
pub(crate) struct Site {
    pub(crate) local: Local,
    file: PathBuf,
    pub(crate) rw: Instance,
    _directory: ScratchDirectory,
}

impl Site {
    pub(crate) fn start(kind: &str, spec: &str) -> Self {
        let directory = ScratchDirectory::new(None).unwrap();
        let file = write_manifest(&directory, kind, spec);
        let local = Local::start_file(&file, TIMEOUT_FACTOR).unwrap();
        let rw = local.service("rw").unwrap();
        Self {
            local,
            file,
            rw,
            _directory: directory,
        }
    }

    fn pair(replicas: u8) -> Self {
        Self::start("DoubleMaster", &format!("replicasPerMaster: {replicas}"))
    }

    /// Returns a proxy to its port for other clusters.
    pub(crate) fn line(&self) -> Proxy {
        Proxy::to_port(self.rw.address().port() + DUPLICATION_PORT_OFFSET).unwrap()
    }

    pub(crate) fn invite(&self, guest: &Self, line: &Proxy, options: &str) {
        let port = line.port() + LINK_OFFSET;
        let words = format!(
            "kubectl invite dm --as bj --to tj --address 127.0.0.1:{port} {options} --local"
        );
        let output = tandem(&words.split_whitespace().collect::<Vec<_>>(), &self.file);
        assert!(output.status.success(), "{output:?}");
        guest.edit(|text| format!("{text}{}", String::from_utf8_lossy(&output.stdout)));
    }

    pub(crate) fn edit(&self, change: impl FnOnce(&str) -> String) {
        let before = std::fs::read_to_string(&self.file).unwrap();
        let after = change(&before);
        assert_ne!(before, after);
        std::fs::write(&self.file, after).unwrap();
    }

    fn restart_runtime(&mut self) {
        self.local.change_manifest(&self.file).unwrap();
    }

    /// Returns the status of its only Duplication.
    pub(crate) fn duplication(&self) -> Value {
        let status = status_json(&self.local);
        let mut all = status["duplications"].as_object().into_iter().flatten();
        all.next().map_or_default(|(_, one)| one.clone())
    }

    fn wait_until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let found = wait_for(what, HEAL_TIMEOUT, || {
            let status = self.duplication();
            ensure!(
                holds(&status),
                "{}\n{}",
                status["conditions"],
                self.local.output()
            );
            Ok(Some(status))
        });
        found.unwrap()
    }

    /// Waits until a condition of its Duplication has this reason.
    fn wait_for(&self, reason: &str) -> Value {
        self.wait_until(reason, |status| {
            let mut conditions = status["conditions"].as_array().into_iter().flatten();
            conditions.any(|condition| condition["reason"] == reason)
        })
    }

    /// Returns the name of the gateway, and the gateway.
    fn gateway(&self) -> (String, Instance) {
        let found = wait_for("a gateway", HEAL_TIMEOUT, || {
            let status = status_json(&self.local);
            Ok(status["duplication"]["gateway"].as_str().map(String::from))
        });
        let (name, report) = (found.unwrap(), self.local.report().unwrap());
        let instance = report.member(&name).unwrap().instance().unwrap();
        (name, instance)
    }

    /// Returns the number of copies that the gateway has taken part in.
    fn copies(&self) -> u64 {
        let all = self
            .gateway()
            .1
            .status()
            .unwrap()
            .cluster
            .unwrap()
            .duplications;
        all.iter().map(|one| one.traffic.copies).sum()
    }

    /// Waits until the status says that a removal waits for this reason.
    fn wait_for_removal(&self, why: &str) {
        let waits = wait_for("a removal that waits", HEAL_TIMEOUT, || {
            let remote = &status_json(&self.local)["duplication"]["remotes"][0];
            let reason = remote["reason"].as_str().unwrap_or_default();
            ensure!(
                remote["state"] == "Leaving" && reason.contains(why),
                "{remote}"
            );
            Ok(Some(()))
        });
        waits.unwrap();
    }

    fn wait_until_alone(&self) {
        for instance in self.local.instances().unwrap() {
            let removed = wait_for("the removal of the remote", HEAL_TIMEOUT, || {
                let cluster = instance.status()?.cluster.unwrap_or_default();
                ensure!(
                    cluster.remotes.is_empty() && cluster.duplications.is_empty(),
                    "{cluster:?}"
                );
                Ok(Some(()))
            });
            removed.unwrap();
        }
    }

    fn writers(&self, name: &str) -> Writers {
        Writers::start(name, &[self.rw], 1, PACE)
    }
}

/// Stops the writers, and checks that all instances of all sites have their writes.
fn nothing_is_lost(story: &Story, sites: &[&Site], writers: impl IntoIterator<Item = Writers>) {
    let mut ledger = Ledger::default();
    for writers in writers {
        ledger.merge(writers.finish().unwrap());
    }
    let mut instances = Vec::new();
    for site in sites {
        site.local.wait_until_ready().unwrap();
        instances.extend(site.local.instances().unwrap());
    }
    wait_until_equal(&instances, HEAL_TIMEOUT).unwrap();
    ledger.check_all(&instances).unwrap();
    let (writes, count) = (ledger.acknowledged(), instances.len());
    story.says(format_args!(
        "{writes} acknowledged writes are on all {count} instances"
    ));
}
