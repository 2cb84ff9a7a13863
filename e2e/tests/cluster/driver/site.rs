//! Loses a whole site for longer than its TTLs and `member-absence-bound`, and brings it back.
//!
//! The instances of a site are spread over the nodes. They are therefore suspended, and killed at their return.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tandem_api::hub_cluster::HUB;
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::wait_until;
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_e2e::driver::{Application, Visitors};
use tandem_e2e::process::empty_directory;
use tandem_e2e::story::Instance;

use super::check;
use super::load::Load;
use super::world::{Kind, World};

const ABSENCE_BOUND_SECONDS: u64 = 2;
const TTL: Duration = Duration::from_secs(15);
/// It exceeds the TTL and the bound, and ends before the liveness probe has failed for a minute.
const ABSENCE: Duration = Duration::from_secs(25);
/// Shortest time between the revocation of the sessions and the return.
const REVOKED_MIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Volumes {
    Kept,
    Emptied,
}

/// A group, or one side of a duplication.
struct Site {
    entrance: Instance,
    /// The Service of the other site.
    survivor: Instance,
    pods: Vec<String>,
    /// The primary of the hub, if it is lost too.
    hub_pod: Option<String>,
}

/// Shortens the bound in the specification, without applying that. The change needs a rollout.
pub(super) fn configure(world: &mut World) {
    world.spec["config"]["member-absence-bound"] = json!(ABSENCE_BOUND_SECONDS.to_string());
}

/// Plays the fault, and checks the keys of its own clients. The round checks those of `load`.
pub(super) fn lose(
    world: &mut World,
    load: &mut Load,
    volumes: Volumes,
    random: &mut Rng,
) -> Result<()> {
    ensure!(
        world.kind.has_sites(),
        "a {:?} has only one site",
        world.kind
    );
    configure(world);
    let usual = world.spec.clone();
    // The operator must not restart the suspended processes.
    world.spec["failover"]["restartHungMs"] = json!(600_000);
    world.apply()?;
    check::settles(world)?;
    play(world, load, volumes, random)?;
    world.spec = usual;
    world.apply()
}

fn play(world: &World, load: &mut Load, volumes: Volumes, random: &mut Rng) -> Result<()> {
    let site = Site::draw(world, random)?;
    if volumes == Volumes::Emptied {
        // The last writes of the site would be only on its volumes.
        load.stop(world)?;
        check::heals(world, true)?;
        load.start_one(site.survivor, "");
    }
    let mut applications = Vec::new();
    for entrance in [site.entrance, site.survivor] {
        let name = format!("application-{}", random.u32(..));
        applications.push(Application::start(&name, entrance, TTL)?);
    }
    wait_for_all(world, &applications)?;

    site.stay_away(world, &mut applications)?;
    let mut visitors = Visitors::new(&applications, None);
    visitors.visit_service(site.entrance);
    for pod in &site.pods {
        // A container restarts with the address of its pod.
        visitors.visit_instance(world.client_of_pod(&world.stage.get(pod)?)?);
    }
    site.come_back(world, volumes)?;
    visitors.wait_until_served(HEAL_LIMIT)?;
    world.evidence.note("  the site answers again");
    load.start_one(site.entrance, "");
    check::heals(world, false)?;
    visitors.finish()?;
    for application in &mut applications {
        application.finish()?;
    }
    wait_for_all(world, &applications)
}

/// Waits until every instance has the writes of the applications.
fn wait_for_all(world: &World, applications: &[Application]) -> Result<()> {
    wait_until(
        "all instances have the applications' writes",
        REPORT_LIMIT,
        || {
            for instance in world.copies()?.into_iter().flat_map(|it| it.instances) {
                applications.iter().try_for_each(|it| it.check(instance))?;
            }
            Ok(())
        },
    )
}

impl Site {
    fn draw(world: &World, random: &mut Rng) -> Result<Self> {
        let statuses = world.statuses()?;
        let index = random.usize(..2);
        let (entrances, members): (_, Vec<_>) = if world.kind == Kind::Duplication {
            (
                world.services(&["rw"])?,
                statuses[index].members.iter().collect(),
            )
        } else {
            let groups = ["a", "b"];
            let members = statuses[0].members.iter();
            let members = members.filter(|it| it.slot == groups[index]);
            (world.services(&groups)?, members.collect())
        };
        let hub = statuses[0].groups.iter().find(|it| it.name == HUB);
        let site = Self {
            entrance: entrances[index],
            survivor: entrances[1 - index],
            pods: members.iter().map(|it| it.name.clone()).collect(),
            hub_pod: hub
                .filter(|_| random.bool())
                .and_then(|it| it.primary.clone()),
        };
        ensure!(!site.pods.is_empty(), "the site has no instances");
        let victims: Vec<_> = site.all_pods().collect();
        world.evidence.note(format_args!("  victims: {victims:?}"));
        Ok(site)
    }

    fn all_pods(&self) -> impl Iterator<Item = &String> {
        self.pods.iter().chain(&self.hub_pod)
    }

    /// Suspends the site. Meanwhile the applications renew their TTLs on the other one, and revoke their sessions.
    fn stay_away(&self, world: &World, applications: &mut [Application]) -> Result<()> {
        let before = self.containers(world)?;
        // The applications move first, because a renewal at a suspended instance would wait for its timeout.
        for application in &mut *applications {
            application.move_to(self.survivor);
        }
        for pod in self.all_pods() {
            world.stage.hang(pod)?;
        }
        let end = Instant::now() + ABSENCE;
        for application in applications {
            application.revoke_sessions()?;
        }
        world.evidence.note("  the sessions are revoked");
        sleep(
            end.saturating_duration_since(Instant::now())
                .max(REVOKED_MIN),
        );
        let after = self.containers(world)?;
        ensure!(
            after == before,
            "the site was restarted early: {before:?} became {after:?}"
        );
        Ok(())
    }

    fn come_back(&self, world: &World, volumes: Volumes) -> Result<()> {
        let stage = world.stage;
        if volumes == Volumes::Emptied {
            for pod in self.all_pods() {
                let claim = stage.get(&format!("data-{pod}"))?;
                empty_directory(&stage.volume_directory(claim)?)?;
            }
        }
        self.all_pods().try_for_each(|it| stage.kill(it))
    }

    /// Returns the ids of its containers.
    fn containers(&self, world: &World) -> Result<Vec<Option<String>>> {
        let mut ids = Vec::new();
        for name in self.all_pods() {
            let pod: Pod = world.stage.get(name)?;
            let containers = pod.status.and_then(|it| it.container_statuses);
            let containers = containers.with_context(|| format!("{name} has no containers"))?;
            ids.extend(containers.into_iter().map(|it| it.container_id));
        }
        Ok(ids)
    }
}
