//! The test cluster as the runtime of the rounds. Two operators lead at the same time throughout.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::json;

use super::fault::Direction;
use super::runtime::{Absence, Peer, REPLICAS, Runtime};
use crate::cluster::deployed::{HEAL_LIMIT, usual_spec};
use crate::cluster::single::GROUP;
use crate::cluster::{Operator, Single, Stage, timeout_factor};
use crate::story::Instance;

/// A `SingleMaster` in quorum mode on the test cluster.
#[derive(Debug)]
pub struct OnCluster<'a> {
    stage: &'a Stage,
    service: Instance,
    // Dropped first, while the operators still run.
    resource: Single<'a>,
    operators: [Operator<'a>; 2],
}

impl<'a> OnCluster<'a> {
    /// Installs the operators and the resource.
    pub fn start(stage: &'a Stage) -> Result<Self> {
        let operators = [
            Operator::install_with(stage, &["replicas=1"])?,
            Operator::install_another(stage, "tandem-second")?,
        ];
        let mut spec = usual_spec();
        spec["replicas"] = json!(REPLICAS);
        spec["sync"] = json!({"mode": "Quorum"});
        let resource = Single::start(stage, &spec)?;
        Ok(Self {
            stage,
            service: resource.service("rw")?,
            resource,
            operators,
        })
    }

    fn pods_of(&self, peer: Peer) -> Result<Vec<String>> {
        match peer {
            Peer::Replica(name) => Ok(vec![name.to_owned()]),
            Peer::Operator => {
                let mut names = Vec::new();
                for operator in &self.operators {
                    names.extend(operator.pods()?.iter().map(Pod::name_any));
                }
                Ok(names)
            }
        }
    }
}

impl Runtime for OnCluster<'_> {
    fn failover_time(&self) -> Duration {
        Duration::from_secs(4) * timeout_factor()
    }

    fn recovery_limit(&self) -> Duration {
        // The kubelet waits up to five minutes before it restarts a container that was killed often.
        2 * HEAL_LIMIT
    }

    fn service(&self) -> Instance {
        self.service
    }

    fn ready_members(&self) -> Result<BTreeMap<String, Instance>> {
        let status = self.resource.status()?;
        ensure!(status.holds("Ready"), "the status is {status:?}");
        let names = status.members.into_iter().map(|member| member.name);
        names
            .map(|name| self.resource.instance(&name).map(|found| (name, found)))
            .collect()
    }

    fn kill(&mut self, name: &str) -> Result<()> {
        self.stage.kill(name)
    }

    fn wipe(&mut self, name: &str) -> Result<()> {
        self.stage.wipe(name)
    }

    fn pause(&mut self, name: &str) -> Result<()> {
        self.stage.hang(name)
    }

    fn cut(&mut self, primary: &str, peers: &[Peer], direction: Direction) -> Result<()> {
        for peer in peers {
            for pod in self.pods_of(*peer)? {
                for (from, to) in direction.flows(primary, pod.as_str()) {
                    self.stage.cut_one_way(from, to)?;
                }
            }
        }
        Ok(())
    }

    fn scale(&mut self, replicas: usize) -> Result<()> {
        let change = json!({"spec": {"replicas": replicas}});
        self.resource.change(&change)
    }

    fn switch_over(&mut self, _primary: &str) -> Result<()> {
        self.resource.request("switchover", GROUP)
    }

    fn interrupt_operator(&mut self) -> Result<()> {
        // It resumes with steps that the other one has already taken.
        let [operator, _] = &self.operators;
        operator.hang(&operator.leader()?)
    }

    fn remove_operator(&mut self, absence: Absence) -> Result<()> {
        self.operators.iter().try_for_each(|it| match absence {
            Absence::Frozen => it.hang(&it.leader()?),
            Absence::Killed => it.scale(0),
        })
    }

    fn restore_operator(&mut self, absence: Absence) -> Result<()> {
        self.operators.iter().try_for_each(|it| match absence {
            Absence::Frozen => it.resume(&it.leader()?),
            Absence::Killed => it.scale(1).and_then(|()| it.wait_until_led().map(drop)),
        })
    }

    fn heal(&mut self) -> Result<()> {
        self.stage.heal_all()
    }

    fn save_logs(&self, directory: &Path) -> Result<()> {
        for pod in self.stage.list::<Pod>("")? {
            let name = pod.name_any();
            let log = self.stage.log(&name);
            let text = log.unwrap_or_else(|error| format!("{error:#}"));
            std::fs::write(directory.join(format!("{name}.log")), text)?;
        }
        let object = serde_json::to_vec_pretty(&self.resource.object()?)?;
        std::fs::write(directory.join("resource.json"), object)
            .context("failed to save the resource")
    }
}
