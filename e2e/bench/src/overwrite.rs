//! Sustained writes to data far beyond memory: a load in random order, overwrites, a kill, and a check of the data.
//! A run is long, so each figure also goes to standard error as soon as it is known.

use std::collections::HashSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tandem_e2e::usage::{cpu_seconds, written_bytes};

use super::cgroup::Cgroup;
use super::check::key_count;
use super::figures::{self, Figure};
use super::load::Load;
use super::peak::PeakMemory;
use super::progress::{self, Watched};
use super::request::{KEY_BYTES, Order, Requests, Values, key_name};
use super::server::{Kind, Server};
use super::settings::{OverwriteSettings, ScaleSettings, Settings};
use super::table::{Better, Table, percentile};
use super::volume::Volume;

/// Number of keys whose values are compared, both across all keys and among the last writes.
const SAMPLES: u64 = 2000;
/// A key that is read so often that it stays in memory.
const CACHED_KEY: &str = "cached";

/// Measures Kvrocks and Tandem, with overwrites of random keys.
pub fn beside_kvrocks(
    settings: &Settings,
    options: &OverwriteSettings,
    table: &mut Table,
) -> Result<()> {
    let keys = settings.key_count();
    let workload = Workload {
        memory_bytes: options.memory_mib << 20,
        keys,
        value_bytes: options.value_bytes,
        ttl_percent: 0,
        overwrites: keys * 3 / 2,
        overwrite_order: Order::random(keys, Phase::Overwrite.seed()),
    };
    let baseline = match options.kvrocks {
        Some(_) => measure(settings, Kind::Kvrocks, &workload)?,
        None => Vec::new(),
    };
    figures::compare(
        &baseline,
        measure(settings, Kind::Tandem, &workload)?,
        table,
    );
    Ok(())
}

/// Measures Tandem at a tenth of the size and at the full size. No key is overwritten twice.
pub fn beside_a_tenth(
    settings: &Settings,
    options: &ScaleSettings,
    table: &mut Table,
) -> Result<()> {
    let measure_part = |divisor: u64| {
        let keys = settings.key_count() / divisor;
        let workload = Workload {
            memory_bytes: options.memory_mib << 20,
            keys,
            value_bytes: options.value_bytes,
            ttl_percent: options.ttl_percent,
            overwrites: keys * options.overwrite_percent / 100,
            overwrite_order: Order::shuffled(keys, Phase::Overwrite.seed()),
        };
        let Some(volume_gb) = options.volume_gb else {
            return measure(settings, Kind::Tandem, &workload);
        };
        let volume = Volume::new(settings.dir.as_deref(), volume_gb * 1_000_000_000 / divisor)?;
        let on_volume = Settings {
            dir: Some(volume.path().to_owned()),
            ..settings.clone()
        };
        measure(&on_volume, Kind::Tandem, &workload)
    };
    let tenth = measure_part(10)?;
    figures::compare(&tenth, measure_part(1)?, table);
    Ok(())
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Load,
    Overwrite,
}

impl Phase {
    /// Returns the seed of its order and its values.
    fn seed(self) -> u64 {
        self as u64 + 1
    }
}

struct Workload {
    memory_bytes: u64,
    keys: u64,
    value_bytes: usize,
    ttl_percent: u8,
    overwrites: u64,
    overwrite_order: Order,
}

impl Workload {
    fn values(&self, phase: Phase) -> Values {
        Values::incompressible(self.value_bytes, phase.seed())
    }

    fn requests(&self, phase: Phase) -> Requests {
        let value = "?".repeat(self.value_bytes);
        let set = |options: &str| {
            Requests::parse(&format!("SET key:############ {value}{options}"))
                .with_values(self.values(phase))
        };
        set("").mixed_with(self.ttl_percent, set(" PX 1~~~~~~~~"))
    }

    /// Returns the size of this many keys with their values.
    fn bytes_of(&self, keys: u64) -> f64 {
        keys as f64 * (KEY_BYTES + self.value_bytes) as f64
    }
}

fn measure(settings: &Settings, kind: Kind, workload: &Workload) -> Result<Vec<Figure>> {
    let group = Cgroup::new(workload.memory_bytes)?;
    let mut run = Run {
        settings,
        workload,
        label: format!("{kind:?} with {} keys", workload.keys),
        server: Server::start_in(settings, kind, &group, &[])?,
        figures: Vec::new(),
    };
    run.measure().with_context(|| {
        format!(
            "{} failed; its output ends with:\n{}",
            run.label,
            run.server.last_output()
        )
    })?;
    Ok(run.figures)
}

/// The measurements of one server.
struct Run<'s> {
    settings: &'s Settings,
    workload: &'s Workload,
    label: String,
    server: Server,
    figures: Vec<Figure>,
}

impl Run<'_> {
    fn measure(&mut self) -> Result<()> {
        let workload = self.workload;
        let memory = PeakMemory::watch(self.server.id())?;
        self.server.client()?.ask(["SET", CACHED_KEY, "1"])?;
        let loaded = self.write(Phase::Load)?;
        let overwritten = self.write(Phase::Overwrite)?;
        let overwrites = overwritten.report.requests;
        self.note(
            "Overwrites per key",
            Better::Higher,
            overwrites as f64 / workload.keys as f64,
            None,
        );
        let table_bytes = loaded.table_bytes_max.max(overwritten.table_bytes_max);
        self.cost(
            "Peak size of the tables, per live byte",
            table_bytes as f64 / workload.bytes_of(workload.keys),
        );
        self.cost("Peak resident memory, MB", memory.bytes()? as f64 / 1e6);
        if let Some(ms) = self.server.client()?.info("compaction_step_max_ms")? {
            self.cost("Longest step of compaction, ms", ms.parse()?);
        }
        self.restart()?;
        self.check(overwrites)
    }

    /// Sends the writes of a phase, while other clients read the cached key.
    fn write(&mut self, phase: Phase) -> Result<Watched> {
        let workload = self.workload;
        let address = self.server.address();
        let set = workload.requests(phase);
        let mut writes = match phase {
            Phase::Load => Load {
                count_max: workload.keys,
                ..Load::new(address, &set, Order::shuffled(workload.keys, phase.seed()))
            },
            Phase::Overwrite => Load {
                count_max: workload.overwrites,
                time_max: Some(self.settings.time_left()),
                ..Load::new(address, &set, workload.overwrite_order.clone())
            },
        };
        writes.pipeline = 16;
        let get = Requests::parse(&format!("GET {CACHED_KEY}"));
        let reads = Load {
            rate: Some(100.0),
            ..Load::new(address, &get, Order::random(1, 1))
        };
        let pid = self.server.id();
        let cpu_before = cpu_seconds(pid)?;
        let written_before = written_bytes(pid)?;
        let label = format!("{}: {phase:?}", self.label);
        let (watched, mut cached) =
            reads.run_during(|| progress::watch(&self.server, &label, writes))?;

        let report = &watched.report;
        let name = |measure: &str| format!("{phase:?}: {measure}");
        let cpu_us = (cpu_seconds(pid)? - cpu_before) * 1e6 / report.requests as f64;
        self.note(
            &name("keys per second"),
            Better::Higher,
            report.rate(),
            Some(cpu_us),
        );
        if let Some(share) = report.worst_second_share() {
            self.note(
                &name("worst second, % of the mean"),
                Better::Higher,
                share * 100.0,
                None,
            );
        }
        let written = (written_bytes(pid)? - written_before) as f64;
        self.cost(
            &name("bytes written per byte"),
            written / workload.bytes_of(report.requests),
        );
        for (share, rank) in [(0.99, "p99"), (1.0, "longest")] {
            let ms = percentile(&mut cached.latencies_us, share) / 1e3;
            self.cost(&name(&format!("GET of a cached key, {rank}, ms")), ms);
        }
        Ok(watched)
    }

    fn restart(&mut self) -> Result<()> {
        self.server.kill();
        let begun = Instant::now();
        self.server.start_again()?;
        self.server.wait_until_it_answers()?;
        self.server.client()?.ask(["GET", CACHED_KEY])?;
        self.cost("Restart after kill -9, s", begun.elapsed().as_secs_f64());
        Ok(())
    }

    /// Checks the number of keys, and that a sample has the values that were written last.
    fn check(&self, overwrites: u64) -> Result<()> {
        let keys = self.workload.keys;
        let mut client = self.server.client()?;
        // Kvrocks counts its keys only in a scan.
        if self.server.kind() == Kind::Tandem {
            let found = key_count(&mut client)?;
            ensure!(
                found == keys + 1,
                "it has {found} keys instead of {}",
                keys + 1
            );
        }
        let stride = keys.div_ceil(SAMPLES);
        let mut order = self.workload.overwrite_order.clone();
        let mut overwritten = HashSet::new();
        for remaining in (0..overwrites).rev() {
            let index = order.take().context("more replies than overwrites")?;
            if index.is_multiple_of(stride) || remaining < SAMPLES {
                overwritten.insert(index);
            }
        }
        let mut sample = overwritten.clone();
        sample.extend((0..keys).step_by(stride as usize));
        let old = self.workload.values(Phase::Load);
        let new = self.workload.values(Phase::Overwrite);
        for &index in &sample {
            let values = if overwritten.contains(&index) {
                &new
            } else {
                &old
            };
            let key = key_name(index);
            let found = client.ask(["GET", &key])?;
            ensure!(
                found.as_bytes() == Some(values.of(index)),
                "`{key}` does not have the value that was written last"
            );
        }
        eprintln!(
            "{}: {} sampled values are correct",
            self.label,
            sample.len()
        );
        Ok(())
    }

    fn note(&mut self, name: &str, better: Better, value: f64, cpu_us: Option<f64>) {
        eprintln!("{}: {name}: {value:.2}", self.label);
        self.figures.push(Figure {
            name: name.to_owned(),
            better,
            value,
            cpu_us,
        });
    }

    fn cost(&mut self, name: &str, value: f64) {
        self.note(name, Better::Lower, value, None);
    }
}
