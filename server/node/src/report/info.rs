//! `INFO`: sections and fields of Redis, and fields that tools for Pika read.

mod absent;
mod clients;
mod commands;
mod import;
mod pair;
mod peers;
mod replication;
mod storage;
mod text;

pub use replication::offset;

use crate::state::interpreter;
use crate::state::server::Server;
use crate::stats::{LOG_LINES_DROPPED, Rate};
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_instance::base::machine;
use tandem_instance::base::machine::wall_ms;
use tandem_instance::base::memory;
use tandem_instance::base::publication::Topic;
use tandem_instance::base::version::{MODULE_VERSION, REDIS_VERSION};
use tandem_proto::command::MODULES;
use text::{field, line};

/// Sections in the order of `INFO`.
const SECTIONS: [&str; 16] = [
    "server",
    "clients",
    "memory",
    "persistence",
    "stats",
    "replication",
    "doublemaster",
    "peers",
    "cpu",
    "modules",
    "commandstats",
    "errorstats",
    "latencystats",
    "cluster",
    "tandem",
    "keyspace",
];

/// Long sections, which are only shown for `all` or by name.
const LONG_SECTIONS: [&str; 2] = ["commandstats", "latencystats"];

/// Formats the requested sections, or the default ones if there are none.
pub fn render(server: &Server, wanted: &[String]) -> String {
    let asks = |words: &[&str]| wanted.iter().any(|word| words.contains(&word.as_str()));
    let all = asks(&["all", "everything"]);
    let default = all || wanted.is_empty() || asks(&["default"]);
    let mut text = String::new();
    for section in SECTIONS {
        let shown = match section {
            // Shown by default only if the server belongs to a pair.
            "doublemaster" => default && pair::is_declared(server),
            "peers" => default && peers::are_declared(server),
            section if LONG_SECTIONS.contains(&section) => all,
            _ => default,
        };
        let named = asks(&[section]);
        if shown || named {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            one(server, section, &mut text);
            absent::about(section, &mut text);
            if section == "stats" && !default && !asks(&["persistence"]) {
                // Tools for Pika look for this field here.
                storage::about_requests(server, &mut text);
            }
        }
    }
    text
}

fn one(server: &Server, section: &str, out: &mut String) {
    match section {
        "server" => about_server(server, out),
        "clients" => clients::about(server, out),
        "memory" => about_memory(server, out),
        "persistence" => about_persistence(server, out),
        "stats" => about_stats(server, out),
        "replication" => replication::about(server, out),
        "doublemaster" => pair::about(server, out),
        "peers" => peers::about(server, out),
        "cpu" => about_cpu(out),
        "modules" => {
            line(out, "# Modules");
            for (name, _) in MODULES {
                let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
                field(
                    out,
                    "module",
                    format!("name={name},ver={MODULE_VERSION},{rest}"),
                );
            }
        }
        "commandstats" => commands::calls(server, out),
        "errorstats" => commands::errors(server, out),
        "latencystats" => commands::latency(server, out),
        "cluster" => {
            line(out, "# Cluster");
            field(out, "cluster_enabled", u8::from(server.speaks_cluster()));
        }
        "tandem" => about_tandem(server, out),
        "keyspace" => about_keyspace(server, out),
        _ => {}
    }
}

fn about_server(server: &Server, out: &mut String) {
    // This reads the configuration too, so it must come before the lock.
    let mode = server.mode();
    let config = server.instance.config.read();
    let meta = server.instance.meta();
    let uptime = server.instance.started.elapsed().as_secs();
    let executable = std::env::current_exe().map(|path| path.display().to_string());
    line(out, "# Server");
    field(out, "redis_version", REDIS_VERSION);
    field(
        out,
        "redis_build_id",
        concat!("tandem-", env!("CARGO_PKG_VERSION")),
    );
    field(out, "redis_mode", mode);
    field(out, "tandem_version", env!("CARGO_PKG_VERSION"));
    field(out, "os", std::env::consts::OS);
    field(out, "arch_bits", usize::BITS);
    field(out, "multiplexing_api", "epoll");
    field(out, "process_id", std::process::id());
    field(
        out,
        "process_supervised",
        config.get("supervised").unwrap_or_default(),
    );
    field(out, "run_id", format!("{:0>40}", meta.instance_id));
    field(out, "tcp_port", config.client_port());
    field(out, "server_id", meta.server_id);
    field(out, "server_time_usec", wall_ms() * 1000);
    field(out, "uptime_in_seconds", uptime);
    field(out, "uptime_in_days", uptime / 86_400);
    field(out, "hz", config.hz);
    field(out, "configured_hz", config.hz);
    // Redis has 24 bits of seconds here.
    field(out, "lru_clock", wall_ms() / 1000 % (1 << 24));
    field(out, "executable", executable.unwrap_or_default());
    let file = config.file.as_ref().map(|path| path.display().to_string());
    field(out, "config_file", file.unwrap_or_default());
    field(out, "io_threads_active", u8::from(server.workers() > 1));
}

/// Estimates the part of the resident memory that is not fragmentation: the program, the objects and the block cache.
pub fn explained_bytes(server: &Server, resident: u64) -> u64 {
    let total = memory::total_bytes(server.instance.config.read().maxmemory);
    let cached = memory::cache_bytes(total).min(server.stats.disk_bytes.load(Ordering::Relaxed));
    let pressure = &server.instance.pressure;
    let explained = pressure.startup_bytes + pressure.held() + cached;
    explained.min(resident).max(1)
}

fn about_memory(server: &Server, out: &mut String) {
    let maxmemory = server.instance.config.read().maxmemory;
    let pressure = &server.instance.pressure;
    let used = pressure.held();
    let total = memory::machine_bytes();
    let available = memory::available();
    line(out, "# Memory");
    field(out, "used_memory", used);
    field(out, "used_memory_human", text::human(used));
    let resident = memory::resident_bytes();
    field(out, "used_memory_rss", resident);
    field(out, "used_memory_rss_human", text::human(resident));
    let peak = pressure.peak();
    field(out, "used_memory_peak", peak);
    field(out, "used_memory_peak_human", text::human(peak));
    let percent = 100.0 * used.max(1) as f64 / peak.max(used).max(1) as f64;
    field(out, "used_memory_peak_perc", format!("{percent:.2}%"));
    field(out, "used_memory_startup", pressure.startup_bytes);
    // `used_memory` counts only objects.
    field(out, "used_memory_overhead", 0);
    field(out, "used_memory_dataset", used);
    field(out, "used_memory_dataset_perc", "100.00%");
    field(out, "mem_clients_normal", clients::buffered_bytes(server));
    field(out, "mem_allocator", "mimalloc");
    let explained = explained_bytes(server, resident);
    field(
        out,
        "mem_fragmentation_bytes",
        resident.saturating_sub(explained),
    );
    let ratio = resident as f64 / explained as f64;
    field(out, "mem_fragmentation_ratio", format!("{ratio:.2}"));
    field(out, "total_system_memory", total);
    field(out, "total_system_memory_human", text::human(total));
    let (scripts, script_bytes) = server.scripts.size();
    let functions = server.functions.known();
    let lua = interpreter::used_bytes() as u64;
    field(out, "used_memory_lua", lua);
    field(out, "used_memory_lua_human", text::human(lua));
    field(out, "used_memory_vm_total", lua);
    field(out, "used_memory_vm_total_human", text::human(lua));
    field(out, "used_memory_scripts", script_bytes);
    field(
        out,
        "used_memory_scripts_human",
        text::human(script_bytes as u64),
    );
    field(out, "used_memory_scripts_eval", script_bytes);
    field(out, "number_of_cached_scripts", scripts);
    field(out, "number_of_functions", functions.function_count());
    field(out, "number_of_libraries", functions.all.len());
    field(out, "maxmemory", maxmemory);
    field(out, "maxmemory_human", text::human(maxmemory));
    field(out, "memory_budget", memory::total_bytes(maxmemory));
    field(out, "memory_available", available.bytes);
    field(out, "memory_available_source", available.file.display());
    let eviction = server.instance.config.read().eviction;
    field(out, "maxmemory_policy", eviction.policy.name());
    let state = *server.eviction.policy.lock();
    field(out, "maxmemory_policy_state", state.name());
    field(out, "maxdata", eviction.maxdata);
    let data_bytes = &server.eviction.data_bytes;
    field(out, "used_data", data_bytes.load(Ordering::Relaxed));
    let is_short = u8::from(pressure.is_short());
    field(out, "writers_wait_for_memory", is_short);
}

fn about_persistence(server: &Server, out: &mut String) {
    let opened: Vec<_> = server.instance.store.opened().collect();
    let full =
        server.instance.is_short_of_space() || opened.iter().any(|database| database.log.is_full());
    let status = if full || server.instance.is_poisoned() {
        "err"
    } else {
        "ok"
    };
    let saving = server.stats.saving.load(Ordering::Relaxed);
    line(out, "# Persistence");
    let is_returning = server.instance.freshness.wait().is_some();
    field(out, "loading", u8::from(is_returning));
    field(out, "async_loading", 0);
    field(out, "rdb_changes_since_last_save", 0);
    field(out, "rdb_bgsave_in_progress", u8::from(saving));
    let saved = server.stats.last_save.load(Ordering::Relaxed);
    field(out, "rdb_last_save_time", saved);
    about_saves(server, out);
    field(out, "aof_enabled", 1);
    field(out, "aof_rewrite_in_progress", u8::from(saving));
    field(out, "aof_last_write_status", status);
    let written: u64 = opened.iter().map(|database| database.log.written().0).sum();
    field(out, "aof_current_size", written);
    field(
        out,
        "last_sync_age_ms",
        server.instance.syncer.age_ms(&server.instance.store),
    );
    storage::about(server, out);
    for database in opened {
        let position = database.commit().position();
        let name = format!("db{}_log", database.number);
        let text = format!(
            "filenum={},offset={},written={},durable={},replay_from={},tree_bytes={},holes={}",
            position.segment,
            position.offset,
            database.log.written(),
            database.log.durable(),
            database.replay_from(),
            database.cells.tree().disk_bytes(),
            u8::from(database.has_holes()),
        );
        field(out, &name, text);
    }
}

/// Writes the results of `SAVE`, `BGSAVE` and `BGREWRITEAOF`, each of which creates a checkpoint.
fn about_saves(server: &Server, out: &mut String) {
    let saves = &server.stats.saves;
    let status = if saves.has_failed() { "err" } else { "ok" };
    let seconds = |ms: Option<u64>| ms.map_or(-1, |ms| (ms / 1000) as i64);
    let last = seconds(saves.last_ms());
    let current = seconds(saves.current_ms(wall_ms()));
    field(out, "rdb_saves", saves.count());
    field(out, "rdb_last_bgsave_status", status);
    field(out, "rdb_last_bgsave_time_sec", last);
    field(out, "rdb_current_bgsave_time_sec", current);
    field(out, "aof_rewrites", saves.count());
    field(out, "aof_last_bgrewrite_status", status);
    field(out, "aof_last_rewrite_time_sec", last);
    field(out, "aof_current_rewrite_time_sec", current);
}

fn about_stats(server: &Server, out: &mut String) {
    let stats = &server.stats;
    let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (full, partial) = server.links().map_or((0, 0), |links| links.served());
    let lost = server.links().map_or(0, |links| links.refused_places());
    line(out, "# Stats");
    field(out, "total_connections_received", get(&stats.connections));
    field(out, "total_commands_processed", stats.commands_total());
    let rate = stats.command_rate.per_second();
    field(out, "instantaneous_ops_per_sec", rate);
    field(out, "total_net_input_bytes", get(&stats.input_bytes));
    field(out, "total_net_output_bytes", get(&stats.output_bytes));
    let kbps = |rate: &Rate| format!("{:.2}", rate.per_second() as f64 / 1024.0);
    field(out, "instantaneous_input_kbps", kbps(&stats.input_rate));
    field(out, "instantaneous_output_kbps", kbps(&stats.output_rate));
    field(out, "rejected_connections", get(&stats.rejected));
    let failures = server.frontend.failures.count();
    field(out, "acl_access_denied_auth", failures);
    let denials = &server.frontend.users.denials;
    field(out, "acl_access_denied_cmd", denials.total("command"));
    field(out, "acl_access_denied_key", denials.total("key"));
    field(out, "acl_access_denied_channel", denials.total("channel"));
    let tracked = server.tracker.totals();
    field(out, "tracking_total_keys", tracked.keys);
    field(out, "tracking_total_items", tracked.items);
    field(out, "tracking_total_prefixes", tracked.prefixes);
    let errors: u64 = stats.commands.errors().values().sum();
    field(out, "total_error_replies", errors);
    field(out, "sync_full", full);
    field(out, "sync_partial_ok", partial);
    field(out, "sync_partial_err", lost);
    field(out, "expired_keys", get(&stats.expired));
    field(out, "expired_subkeys", get(&stats.expired_fields));
    // Only the sweep counts expiries.
    field(out, "expired_keys_active", get(&stats.expired));
    field(out, "expired_subkeys_active", get(&stats.expired_fields));
    field(out, "evicted_keys", get(&stats.evicted_keys));
    field(out, "evicted_scripts", get(&stats.evicted_scripts));
    field(out, "evicted_clients", get(&stats.evicted_clients));
    field(out, "evicted_objects", get(&stats.unloaded));
    field(out, "keyspace_hits", get(&stats.hits));
    field(out, "keyspace_misses", get(&stats.misses));
    let names = |topic| server.frontend.pubsub.name_count(topic);
    field(out, "pubsub_channels", names(Topic::Channel));
    field(out, "pubsub_patterns", names(Topic::Pattern));
    field(out, "pubsubshard_channels", names(Topic::ShardChannel));
    field(out, "slow_logs_count", server.command_logs.slow.len());
    field(out, "log_lines_dropped", get(&LOG_LINES_DROPPED));
}

fn about_cpu(out: &mut String) {
    line(out, "# CPU");
    let (system, user) = memory::cpu_seconds();
    field(out, "used_cpu_sys", format!("{system:.6}"));
    field(out, "used_cpu_user", format!("{user:.6}"));
}

fn about_tandem(server: &Server, out: &mut String) {
    let meta = server.instance.meta();
    line(out, "# Tandem");
    field(out, "instance_id", &meta.instance_id);
    field(out, "cluster_id", &meta.cluster_id);
    field(out, "epoch", meta.epoch);
    let writable = server.instance.is_writable();
    field(out, "writable", u8::from(writable));
    if writable {
        field(out, "incarnation", format!("{:016x}", meta.incarnation));
    }
    let members: Vec<String> = meta.members.iter().map(ToString::to_string).collect();
    field(out, "members", members.join(","));
    let duplicates = server.links().map_or(0, |links| links.duplicates());
    field(out, "records_received_twice", duplicates);
    let heartbeats = server.upkeep.counts.heartbeats();
    field(out, "heartbeats_written", heartbeats);
    let level = server.instance.level.status(machine::uptime_ms());
    field(out, "data_level", level.level);
    field(out, "data_level_awaits", level.awaited);
    field(out, "lives_closed", server.upkeep.counts.closed());
    let skew = server.upkeep.skew_ms.load(Ordering::Relaxed);
    field(out, "clock_skew_ms", skew);
    let bound = server.instance.config.read().max_clock_skew.as_millis() as u64;
    field(out, "clock_skew_alarm", u8::from(skew > bound));
    let ahead = server.upkeep.clock_ahead_ms.load(Ordering::Relaxed);
    field(out, "clock_ahead_ms", ahead);
    let journal = server.instance.store.conflicts();
    let conflicts = journal.status();
    field(out, "conflicts_overruled", conflicts.total);
    field(out, "conflicts_kept", conflicts.kept);
    field(out, "conflicts_folded", conflicts.folded());
    field(out, "conflicts_dropped", conflicts.dropped);
    field(out, "conflicts_ignored", journal.ignored());
    let has_failed = journal.has_save_failed();
    field(out, "conflicts_save_failed", u8::from(has_failed));
}

fn about_keyspace(server: &Server, out: &mut String) {
    line(out, "# Keyspace");
    let store = &server.instance.store;
    let numbering = store.numberings().current();
    let is_sharded = server.instance.shards.is_enabled();
    for number in 0..if is_sharded { 1 } else { store.count() } {
        let parts = server.parts_of(numbering.stored(number));
        let (mut keys, mut expires) = (0, 0);
        for database in parts.filter_map(|part| store.get(part)) {
            let counts = database.cells.reported_counts();
            (keys, expires) = (keys + counts.keys, expires + counts.expires);
        }
        if keys > 0 {
            let text = format!("keys={keys},expires={expires},avg_ttl=0");
            field(out, &format!("db{number}"), text);
        }
    }
}
