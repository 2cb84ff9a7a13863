//! Metrics of the instance: its role, its clocks and its resources.

use super::exposition::{Page, read, seconds};
use crate::state::server::Server;
use std::fmt::Result;
use std::sync::atomic::Ordering;
use tandem_instance::base::memory;
use tandem_proto::status::Role;
use tandem_store::disk::{Disk, RealDisk, Space};

pub(super) fn write(server: &Server, page: &mut Page<'_>) -> Result {
    identity(server, page)?;
    resources(server, page)
}

fn identity(server: &Server, page: &mut Page<'_>) -> Result {
    let instance = &server.instance;
    let meta = instance.meta();
    let labels = [
        ("instance_id", meta.instance_id.to_string()),
        ("cluster_id", meta.cluster_id.clone()),
        ("server_id", meta.server_id.to_string()),
    ];
    page.gauges(
        "tandem_instance_info",
        "Identity of the instance; always 1.",
        [(labels, 1_u32)],
    )?;
    page.gauges(
        "tandem_role",
        "1 for the current role, 0 for the others.",
        Role::ALL.map(|role| ([("role", role.as_str())], u32::from(role == meta.role()))),
    )?;
    page.gauge(
        "tandem_hub",
        "Whether the instance belongs to a hub, which refuses the writes of clients.",
        u32::from(instance.config.read().hub),
    )?;
    page.gauge(
        "tandem_epoch",
        "Highest known epoch of the group.",
        meta.epoch.0,
    )?;
    page.gauge(
        "tandem_writable",
        "Whether the instance accepts writes from clients.",
        u32::from(
            server.accepts_writes().is_ok()
                && instance.store.opened().all(|one| one.log.check().is_ok()),
        ),
    )?;
    super::quorum::write(instance, page)?;
    page.gauge(
        "tandem_eligible",
        "Whether the instance can be promoted.",
        u32::from(instance.not_eligible().is_none()),
    )?;
    page.gauge(
        "tandem_clock_skew_seconds",
        "How far the newest timestamp of another master is ahead of the wall clock.",
        seconds(read(&server.upkeep.skew_ms)),
    )?;
    let ahead_ms = server.upkeep.clock_ahead_ms.load(Ordering::Relaxed);
    page.gauge(
        "tandem_clock_ahead_seconds",
        "How far the clock that expires keys is ahead of the wall clock.",
        ahead_ms as f64 / 1000.0,
    )
}

fn resources(server: &Server, page: &mut Page<'_>) -> Result {
    let (maxmemory, directory) = {
        let config = server.instance.config.read();
        (config.maxmemory, config.dir.clone())
    };
    let space = RealDisk.space(&directory).unwrap_or(Space {
        free_bytes: 0,
        total_bytes: 0,
    });
    let pressure = &server.instance.pressure;
    let gauges = [
        (
            "tandem_memory_objects_bytes",
            "Memory used by cached objects.",
            pressure.held(),
        ),
        (
            "tandem_memory_resident_bytes",
            "Resident memory of the process.",
            memory::resident_bytes(),
        ),
        (
            "tandem_memory_limit_bytes",
            "Memory budget: maxmemory, or its default.",
            memory::total_bytes(maxmemory),
        ),
        (
            "tandem_writes_throttled",
            "Whether writes are throttled because the memory budget is exceeded.",
            u64::from(pressure.is_short()),
        ),
        (
            "tandem_disk_free_bytes",
            "Free space of the file system with the data directory.",
            space.free_bytes,
        ),
        (
            "tandem_disk_total_bytes",
            "Size of the file system with the data directory.",
            space.total_bytes,
        ),
    ];
    for (name, help, value) in gauges {
        page.gauge(name, help, value)?;
    }
    let (system, user) = memory::cpu_seconds();
    let modes = [("system", system), ("user", user)];
    page.counters(
        "tandem_cpu_seconds",
        "CPU time, by mode.",
        modes.map(|(mode, time)| ([("mode", mode)], time)),
    )
}
