//! The loop that keeps the catalog current and starts the connections that it calls for.

use super::gateway::{Gateway, Plan};
use super::{compare, connect, forward, group, shards};
use crate::links::Links;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::base::tasks::{Tasks, boxed};
use tandem_link::Frontier;
use tandem_link::duplication::{Catalog, Facts};
use tandem_link::freshness::{Scope, backlog};
use tandem_merge::Origin;
use tandem_proto::ShardId;
use tandem_store::StoreError;
use tokio::task::block_in_place;

/// Interval between rounds. A change of the catalog starts one at once.
const PERIOD: Duration = Duration::from_millis(100);
/// Interval between rounds while clients wait for a switchover.
const SWITCHOVER_PERIOD: Duration = Duration::from_millis(20);
/// Interval at which confirmed positions are stored.
const CONFIRM_PERIOD: Duration = Duration::from_secs(1);

/// Starts the gateway of these links. It runs until their runtime stops.
pub fn start(links: &Links) -> Arc<Gateway> {
    let gateway = Gateway::new(&links.shared);
    let runtime = &links.shared.runtime;
    runtime.spawn(boxed(supervise(Arc::clone(&gateway))));
    runtime.spawn(boxed(compare::run(Arc::clone(&gateway))));
    gateway
}

async fn supervise(gateway: Arc<Gateway>) {
    let (shared, catalog) = (&gateway.shared, &gateway.shared.instance.catalog);
    let (mut listeners, mut diallers, mut briefers) =
        (Tasks::default(), Tasks::default(), Tasks::default());
    let mut forwarders = Tasks::default();
    let mut confirmed = Instant::now();
    loop {
        let begun = Instant::now();
        match block_in_place(|| round(&gateway, &mut confirmed)) {
            Ok(plan) if plan != *gateway.plan.borrow() => drop(gateway.plan.send_replace(plan)),
            Ok(_) => {}
            // Failures of the disk are reported elsewhere.
            Err(error) => tracing::debug!(
                error = &error as &dyn std::error::Error,
                "failed to update the duplications"
            ),
        }
        let origin = shared.own();
        let remotes = gateway.plan.borrow().remotes.clone();
        let others = gateway.plan.borrow().shards.clone();
        briefers.follow(others, |(shard, _)| {
            shards::keep_briefing(Arc::clone(&gateway), shard)
        });
        forwarders.follow(forward::destination(&gateway), |primary| {
            tracing::info!(%primary, "forwarding other clusters to the primary");
            connect::listen(Arc::clone(&gateway), Some(primary))
        });
        let is_dialled = remotes.values().any(|remote| remote.addresses.is_empty());
        listeners.follow(origin.filter(|_| is_dialled), |_| {
            connect::listen(Arc::clone(&gateway), None)
        });
        let dialled = remotes
            .into_iter()
            .filter(|(_, remote)| !remote.addresses.is_empty());
        diallers.follow(
            dialled.filter_map(|(name, remote)| Some((name, remote.addresses, origin?))),
            |(name, ..)| connect::keep_dialling(Arc::clone(&gateway), name),
        );
        let period = match catalog.known() {
            known if known.name.is_empty() => Duration::MAX,
            known if known.is_switching() => SWITCHOVER_PERIOD,
            _ => PERIOD,
        };
        // With many partitions, a round takes long enough to hold up a series of commands.
        tokio::time::sleep((2 * begun.elapsed()).min(PERIOD)).await;
        drop(tokio::time::timeout(period, catalog.changed.notified()).await);
    }
}

fn round(gateway: &Gateway, confirmed: &mut Instant) -> Result<Plan, StoreError> {
    let instance = &gateway.shared.instance;
    let catalog = instance.refresh_catalog()?;
    if catalog.name.is_empty() || !instance.is_writable() {
        return Ok(Plan::default());
    }
    let report = group::report(&gateway.shared, &catalog)?;
    let facts = gateway.facts();
    let is_other_shard = gateway.misdirection().is_some();
    let leads = |catalog: &Catalog| catalog.gateway == facts.server_id && !is_other_shard;
    gateway.update(|catalog| {
        catalog.groups.insert(facts.server_id, report);
        if leads(catalog) {
            if let Some(deployment) = &gateway.deployment {
                catalog.bind_keys(deployment);
            }
            catalog.advance(&facts);
            if confirmed.elapsed() >= CONFIRM_PERIOD {
                *confirmed = Instant::now();
                catalog.confirm(&facts);
            }
        }
    })?;
    let catalog = instance.catalog.known();
    let shared = &gateway.shared;
    // A shard's run id changes whenever it discards a partition, which must not restart the sessions of the others.
    let run = facts.sharding.is_none().then(|| shared.endpoint.run());
    let mut plan = Plan {
        name: catalog.name.clone(),
        life: shared.own().map(|own| (own, run.unwrap_or_default())),
        versions: catalog.summaries.values().map(|one| one.version).collect(),
        ..Plan::default()
    };
    let layout = instance.shards.layout();
    let is_gateway = leads(&catalog);
    if let Some((layout, sharding)) = layout.zip(facts.sharding.as_ref()).filter(|_| is_gateway) {
        let others = layout.assignment.map.shards.range(ShardId(1)..);
        plan.shards = others
            .filter_map(|(at, _)| Some((*at, instance.entrance_of(*at)?)))
            .collect();
        plan.relays.clone_from(&sharding.owners);
        plan.relays.retain(|_, shard| *shard != ShardId::FIRST);
    }
    if (is_gateway || is_other_shard) && instance.config.read().duplication_enabled {
        plan.remotes = catalog.usable_remotes(gateway.deployment.as_deref());
        plan.flows = catalog.flows(&facts);
    }
    let is_absent = |remote: &&String| is_gateway && !facts.remotes.contains_key(*remote);
    if let Some(remote) = plan.remotes.keys().find(is_absent) {
        instance
            .level
            .note_absence(&format!("cluster {remote}"), uptime_ms());
    }
    inherit_lag(gateway, &plan);
    sample_lag(gateway, &plan, &facts);
    note_unused(instance, &catalog, &facts);
    Ok(plan)
}

/// Notes that the databases which another cluster has never used are current. No session reports on them.
fn note_unused(instance: &Instance, catalog: &Catalog, facts: &Facts) {
    let now_ms = uptime_ms();
    instance.freshness.with_table(|table| {
        for (database, groups) in catalog.unused(facts) {
            for group in groups {
                table.note_held(Scope::Database(database), *group, now_ms);
            }
        }
    });
}

/// Dates the records that were pending when this instance became the gateway.
fn inherit_lag(gateway: &Gateway, plan: &Plan) {
    let instance = &gateway.shared.instance;
    let catalog = instance.catalog.known();
    for flow in plan.flows.iter().filter(|flow| flow.is_outgoing) {
        if gateway.with_sessions(flow.id, |all| all.has_inherited) {
            continue;
        }
        let outlet = catalog.outlets().find(|it| it.id == flow.id);
        let remote = Vec::from_iter(catalog.remote_members(flow.database));
        let is_local = |origin: &Origin| !remote.contains(&origin.server_id);
        let pending = outlet.zip(instance.store.get(flow.database));
        let pending = pending.map_or_default(|(outlet, database)| {
            backlog(database, outlet.confirmed, is_local, now().wall_ms)
        });
        gateway.with_sessions(flow.id, |all| all.inherit(pending));
    }
}

fn sample_lag(gateway: &Gateway, plan: &Plan, facts: &Facts) {
    for flow in &plan.flows {
        gateway.with_sessions(flow.id, |all| all.planned_ms = uptime_ms());
    }
    for flow in plan.flows.iter().filter(|flow| flow.is_outgoing) {
        let there = facts
            .remotes
            .get(&flow.remote)
            .and_then(|all| all.get(&flow.target));
        let there = there.map_or(Frontier::nothing(), |there| &there.applied);
        if let Some(here) = facts.own.get(&flow.database) {
            gateway.with_sessions(flow.id, |all| all.sample(&here.applied, there));
        }
    }
}
