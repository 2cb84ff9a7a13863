//! An upgrade on aged volumes that are 70 % full, with a failover and the return of each site while the
//! releases are mixed.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_api::instances::FleetStatus;
use tandem_api::{DoubleMaster, HubCluster, SingleMaster};
use tandem_e2e::cluster::deployed::{Deployable, HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::hub::spec_of;
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Deployed, Operator, Stage, wait_until};
use tandem_e2e::story::{Instance, Writers, wait_until_equal};

use super::data::AgedData;
use super::mixed::{self, pod_names};
use super::{SERVERS, all_run, change_operator, install_previous, volumes, wait_for_streaming};
use crate::duplication::invite;
use crate::support::SOME;

const STRINGS: usize = 8000;

/// Starts a resource on small volumes. Its updates will wait after the first instance.
fn start<K: Deployable>(stage: &Stage, mut spec: Value) -> Result<Deployed<'_, K>> {
    spec["config"] = volumes::config();
    spec["maintenance"] = mixed::held();
    let deployed = Deployed::<K>::start(stage, &spec)?;
    volumes::shrink(stage, &pod_names(&deployed.wait_until_ready()?))?;
    deployed.wait_until_ready()?;
    Ok(deployed)
}

/// A group that accepts writes.
struct Site<'a, K: Deployable> {
    deployed: &'a Deployed<'a, K>,
    slot: &'a str,
    service: Instance,
}

impl<'a, K: Deployable> Site<'a, K> {
    fn of(deployed: &'a Deployed<'a, K>, slot: &'a str, service: &str) -> Result<Self> {
        Ok(Self {
            deployed,
            slot,
            service: deployed.service(service)?,
        })
    }
}

/// Sites that share their data, and their clients.
struct Deployment<'a, K: Deployable> {
    sites: Vec<Site<'a, K>>,
    resources: Vec<&'a Deployed<'a, K>>,
    data: AgedData,
    writers: Writers,
    changes: usize,
}

impl<'a, K: Deployable> Deployment<'a, K> {
    /// Writes the aged data, and starts a writer for each site.
    fn fill(sites: Vec<Site<'a, K>>) -> Result<Self> {
        let mut resources: Vec<_> = sites.iter().map(|it| it.deployed).collect();
        resources.dedup_by(|one, other| std::ptr::eq(*one, *other));
        let services: Vec<Instance> = sites.iter().map(|it| it.service).collect();
        Ok(Self {
            data: AgedData::write("aged", STRINGS, services[0], &instances(&resources)?)?,
            writers: Writers::start("upgrade", &services, 1, mixed::slow_pace()),
            sites,
            resources,
            changes: 0,
        })
    }

    fn next_change(&mut self) -> String {
        self.changes += 1;
        format!("change{}", self.changes)
    }

    /// Waits for more writes, and until a change on each site has reached all instances.
    fn go_on(&mut self) -> Result<()> {
        self.writers.wait_for_more(SOME)?;
        for index in 0..self.sites.len() {
            let name = self.next_change();
            self.data.change(&name, self.sites[index].service)?;
            self.data.check_changes(&instances(&self.resources)?)?;
        }
        Ok(())
    }

    /// Loses each of several sites in turn. The next one is changed meanwhile. The operator may upgrade the pods that
    /// have failed, so a site can return with either release.
    fn lose_each(&mut self) -> Result<()> {
        let count = self.sites.len();
        if count == 1 {
            return Ok(());
        }
        for index in 0..count {
            let name = self.next_change();
            let lost = &self.sites[index];
            let other = self.sites[(index + 1) % count].service;
            let status = lost.deployed.wait_until_ready()?;
            mixed::check_mixed(self.resources.iter().map(|it| it.stage()))?;
            mixed::lose_group(lost.deployed.stage(), &status, lost.slot, || {
                let is_noticed = |now: &FleetStatus| !now.holds("Ready");
                lost.deployed
                    .wait_until("the loss", HEAL_LIMIT, is_noticed)?;
                self.writers.wait_for_more(SOME)?;
                self.data.change(&name, other)
            })?;
            self.data.check_changes(&instances(&self.resources)?)?;
        }
        Ok(())
    }

    fn check(self) -> Result<()> {
        let ledger = self.writers.finish()?;
        let everywhere = instances(&self.resources)?;
        wait_until_equal(&everywhere, HEAL_LIMIT)?;
        ledger.check_all(&everywhere)?;
        self.data.check_strings(&everywhere)
    }
}

/// Returns the instances of all resources, once these are ready.
fn instances<K: Deployable>(resources: &[&Deployed<'_, K>]) -> Result<Vec<Instance>> {
    let mut instances = Vec::new();
    for deployed in resources {
        deployed.wait_until_ready()?;
        instances.extend(deployed.instances()?);
    }
    Ok(instances)
}

/// Lets the held update go on, and waits until it has ended.
fn finish_update<K: Deployable>(deployed: &Deployed<'_, K>, image: &str) -> Result<()> {
    deployed.change(&json!({"spec": {"maintenance": mixed::released()}}))?;
    wait_until("all servers are upgraded", 2 * HEAL_LIMIT, || {
        let status = deployed.status()?;
        let is_current = status.members.iter().all(|it| it.outdated.is_none());
        ensure!(is_current, "the update waits for {:?}", status.waits_for);
        all_run(deployed.stage(), SERVERS, image)
    })?;
    let status = deployed.wait_until_ready()?;
    volumes::check_small(deployed.stage(), &pod_names(&status))
}

/// Upgrades the resources of these sites one after the other. Each has the operator at its index.
fn upgrade<K: Deployable>(
    operators: &[&Operator<'_>],
    images: &[String; 2],
    sites: Vec<Site<'_, K>>,
) -> Result<()> {
    let [previous, current] = images;
    let mut all = Deployment::fill(sites)?;
    for (operator, deployed) in operators.iter().zip(all.resources.clone()) {
        let stage = deployed.stage();
        let pods = pod_names(&deployed.wait_until_ready()?);
        change_operator(stage, operator, current)?;
        all_run(stage, SERVERS, previous)?;
        volumes::tighten(stage, &pods)?;
        deployed.change(&json!({"spec": {"image": current}}))?;
        mixed::wait_until_mixed(stage, &pods, images)?;
        all.go_on()?;
        mixed::fail_over(stage, images, || deployed.status())?;
        all.go_on()?;
        all.lose_each()?;
        finish_update(deployed, current)?;
        all.go_on()?;
    }
    all.check()
}

/// Upgrades a resource that has these groups. Each of several groups has a Service of its name.
fn upgrade_one<K: Deployable>(name: &str, spec: Value, slots: &[&str]) -> Result<()> {
    let stage = Stage::begin(name)?;
    let (operator, images) = install_previous(&stage)?;
    let deployed = start::<K>(&stage, spec)?;
    let mut sites = Vec::new();
    for slot in slots {
        let service = if slots.len() == 1 { "rw" } else { slot };
        sites.push(Site::of(&deployed, slot, service)?);
    }
    // A panic makes the resource print its pods and status.
    upgrade(&[&operator], &images, sites).unwrap();
    Ok(())
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_single_master_fails_over_during_its_upgrade() -> Result<()> {
    upgrade_one::<SingleMaster>("aged single", usual_spec(), &[GROUP])
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_double_master_fails_over_during_its_upgrade() -> Result<()> {
    upgrade_one::<DoubleMaster>("aged pair", usual_spec(), &["a", "b"])
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_hub_cluster_fails_over_during_its_upgrade() -> Result<()> {
    let members = ["bj", "tj"];
    upgrade_one::<HubCluster>("aged hub", spec_of(&members), &members)
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn duplicated_clusters_fail_over_during_their_upgrades() -> Result<()> {
    let here = Stage::begin("aged duplication")?;
    let there = here.second_namespace()?;
    let (bj_operator, images) = install_previous(&here)?;
    let (tj_operator, _) = install_previous(&there)?;
    let bj = start::<SingleMaster>(&here, usual_spec())?;
    let tj = start::<SingleMaster>(&there, usual_spec())?;
    let words = "dm --as bj --to tj --remote-kind SingleMaster";
    invite(&here, &there, words)?;
    wait_for_streaming(&here, &there);

    let sites = vec![Site::of(&bj, GROUP, "rw")?, Site::of(&tj, GROUP, "rw")?];
    upgrade(&[&bj_operator, &tj_operator], &images, sites).unwrap();
    wait_for_streaming(&here, &there);
    Ok(())
}
