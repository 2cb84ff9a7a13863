//! The checks of the driver's rules.

use std::collections::BTreeSet;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use tandem_api::FleetStatus;
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{timeout_factor, wait_until};
use tandem_e2e::driver::health::{self, Copies, PAUSE, REPORT_LIMIT};
use tandem_e2e::story::Instance;
use tandem_e2e::story::begin::timestamp;

use super::world::{SPREAD_DELAY_MS, World};

/// Time without a change after which the operator has no more work planned.
const CALM: Duration = Duration::from_millis(SPREAD_DELAY_MS + 5_000);
/// Time for the rollouts of one edit.
const ROLLOUT_LIMIT: Duration = Duration::from_mins(10);

/// One line for each process and each primary. A restart, a failover or a switchover changes it.
pub(super) type Layout = BTreeSet<String>;

/// Waits until the resource is whole, and would survive the loss of any node.
pub(super) fn heals(world: &World, is_quiet: bool) -> Result<()> {
    health::heals(HEAL_LIMIT, is_quiet, || {
        is_whole(world)?;
        world.copies()
    })
}

fn is_whole(world: &World) -> Result<()> {
    for status in world.ready_statuses()? {
        let is_done = status.holds("Redundant") && !status.holds("Progressing");
        ensure!(is_done, "{:?}, {:?}", status.conditions, status.waits_for);
        let unmerged = status.unmerged_volumes;
        ensure!(unmerged.is_empty(), "{unmerged:?} are not merged");
    }
    Ok(())
}

/// Waits until the resource has all its instances on the other nodes.
pub(super) fn heals_without(world: &World, node: &str) -> Result<()> {
    health::heals(HEAL_LIMIT, false, || {
        for member in world.ready_statuses()?.iter().flat_map(|it| &it.members) {
            ensure!(
                member.node.as_deref() != Some(node),
                "{} is on {node}",
                member.name
            );
        }
        world.copies()
    })
}

/// Waits until the status admits a fault.
pub(super) fn is_reported(world: &World) -> Result<()> {
    wait_until("the status reports the fault", REPORT_LIMIT, || {
        ensure!(
            world.statuses()?.iter().any(|it| !it.holds("Ready")),
            "it says Ready"
        );
        Ok(())
    })
}

/// Waits until a condition has this reason in every status.
pub(super) fn reports(world: &World, kind: &str, reason: &str, limit: Duration) -> Result<()> {
    let has_it = |status: &FleetStatus| -> Result<()> {
        let found = status.condition(kind);
        ensure!(found.is_some_and(|it| it.reason == reason), "{found:?}");
        Ok(())
    };
    wait_until(&format!("{kind} has the reason {reason}"), limit, || {
        world.statuses()?.iter().try_for_each(has_it)
    })
}

/// Waits until the rollouts of a step towards TLS have ended.
pub(super) fn encrypts(world: &World, reason: &str) -> Result<()> {
    reports(world, "Encrypted", reason, ROLLOUT_LIMIT)?;
    heals(world, false)
}

/// Waits until the resource is whole and the operator has ended its planned work, such as spreading the primaries.
/// Later changes are therefore caused by the next fault.
pub(super) fn settles(world: &World) -> Result<Layout> {
    let mut stable: Option<(Layout, Instant)> = None;
    wait_until("the operator is idle", HEAL_LIMIT, || {
        let earlier = stable.take();
        is_whole(world)?;
        for service in world.stage.list::<Service>("")? {
            let mut keys = service.annotations().keys();
            let has_strays = keys.any(|it| it.starts_with("clients.tandem.dev/"));
            ensure!(!has_strays, "clients must return to {}", service.name_any());
        }
        let now = layout(world)?;
        let since = match earlier {
            Some((before, since)) if before == now => since,
            _ => Instant::now(),
        };
        stable = Some((now.clone(), since));
        ensure!(since.elapsed() >= CALM, "it has just changed to {now:?}");
        Ok(now)
    })
}

pub(super) fn layout(world: &World) -> Result<Layout> {
    let mut lines = Layout::new();
    for pod in world.pods()? {
        let containers = pod
            .status
            .iter()
            .flat_map(|it| it.container_statuses.iter().flatten());
        lines.extend(containers.map(|it| format!("{} in {:?}", pod.name_any(), it.container_id)));
    }
    for group in world.statuses()?.iter().flat_map(|it| &it.groups) {
        lines.insert(format!("{:?} leads epoch {}", group.primary, group.epoch));
    }
    Ok(lines)
}

/// Fails if an instance was restarted or a primary was replaced.
pub(super) fn is_undisturbed(world: &World, before: &Layout) -> Result<()> {
    let after = layout(world)?;
    let changes: Vec<_> = before.symmetric_difference(&after).collect();
    ensure!(
        changes.is_empty(),
        "healthy instances were disturbed: {changes:?}"
    );
    Ok(())
}

/// Fails unless every Service accepts a write on a new connection.
pub(super) fn accepts_writes(all: &[Copies]) -> Result<()> {
    for copies in all {
        for entrance in &copies.entrances {
            health::write(*entrance, &copies.tag)
                .with_context(|| format!("a write to {entrance}"))?;
        }
    }
    Ok(())
}

/// Fails unless the Services serve every new connection during `work`. The writers alone would miss a Service without
/// targets, because it leaves their connections in place.
pub(super) fn serves_new_clients(
    all: &[Copies],
    read_only: &[Instance],
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let visit = || -> Result<()> {
        accepts_writes(all)?;
        read_only.iter().try_for_each(|it| it.keys().map(drop))
    };
    std::thread::scope(|scope| {
        let (working, ended) = channel::<()>();
        let visitor = scope.spawn(move || -> Result<()> {
            while ended.recv_timeout(PAUSE * timeout_factor()) == Err(RecvTimeoutError::Timeout) {
                visit().with_context(|| format!("a new client failed at {}", timestamp()))?;
            }
            Ok(())
        });
        let worked = work();
        drop(working);
        worked.and(visitor.join().unwrap())
    })
}
