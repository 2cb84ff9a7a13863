//! The command line of the benchmark.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// The parts of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Section {
    /// SET, GET, INCR, HSET.
    Throughput,
    /// Memory and log bytes per key.
    Memory,
    /// Throughput of the commands of each family.
    Commands,
    /// Scripts, transactions and `BullMQ` jobs.
    Applications,
    /// Latency of single commands on a million elements.
    Latency,
    /// Memory of small and large collections.
    Collections,
    /// Ten million rounds of LPUSH and RPOP.
    Queue,
    /// Replication delay under load.
    Lag,
    /// Full resync under write load.
    Resync,
    /// Restart after kill -9.
    Restart,
}

/// A comparison that runs instead of the sections.
#[derive(Debug, Clone, clap::Subcommand)]
pub enum Comparison {
    /// Three instances in quorum mode: writes beside those of --redis with and without WAIT, and reads beside Async mode
    Quorum,
    /// The default, `appendfsync always`, on volumes with slow writes: beside --redis, one database and `everysec`; needs
    /// root
    Durable {
        /// Microseconds that a write of the device takes
        #[arg(long, default_value_t = 1000)]
        write_us: u64,
    },
    /// Serves a slow device for `durable`, which starts it
    #[command(hide = true)]
    Device {
        /// The file that has the data
        image: PathBuf,
        /// Microseconds that a write takes
        write_us: u64,
    },
    /// The rate at which a replica applies writes, beside the rate at which its primary accepts them
    KeepingUp,
    /// Data many times larger than memory, beside Kvrocks; needs root. --rows selects among restart, replica and hash
    Disk(DiskSettings),
    /// Hashes and sorted sets of eight times the memory, beside Kvrocks; needs root. --rows selects among small, medium,
    /// large and timelines
    ColdCollections(ColdSettings),
    /// A load in random order and 1.5 overwrites per key, beside Kvrocks; needs root
    Overwrite(OverwriteSettings),
    /// A load, overwrites and a kill with --keys, beside the same with a tenth of them; needs root
    Scale(ScaleSettings),
    /// Traffic and time for a pair that returns after its logs are gone, beside a full sync of Kvrocks
    Rejoin(RejoinSettings),
    /// A pair of quorum groups that merges while both are written to: time, traffic, disk, and the wait of clients
    Merge(MergeSettings),
    /// The rate of each kind of transfer with a network delay, beside that without. --rows selects among resync,
    /// duplication and move
    Distance(DistanceSettings),
    /// JSON documents and Bloom filters, beside Kvrocks. `--rows Whole` selects the documents that are saved whole
    Modules {
        /// The Kvrocks server
        #[arg(long)]
        kvrocks: PathBuf,
    },
    /// Instructions per operation, beside the saved counts; needs valgrind
    Instructions(InstructionSettings),
}

/// The options of [`Comparison::Instructions`].
#[derive(Debug, Clone, clap::Args)]
pub struct InstructionSettings {
    /// The saved counts
    #[arg(long, default_value = "e2e/bench/instructions.txt")]
    pub file: PathBuf,
    /// Replaces the saved counts with the new ones
    #[arg(long)]
    pub save: bool,
}

/// The options of [`Comparison::Disk`].
#[derive(Debug, Clone, clap::Args)]
pub struct DiskSettings {
    /// The Kvrocks server [default: Tandem is measured alone]
    #[arg(long)]
    pub kvrocks: Option<PathBuf>,
    /// Memory of each server, including the page cache
    #[arg(long, default_value_t = 512)]
    pub memory_mib: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 1000)]
    pub value_bytes: usize,
    /// Duration of each measurement after the load
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
}

/// The options of [`Comparison::ColdCollections`].
#[derive(Debug, Clone, clap::Args)]
pub struct ColdSettings {
    /// The Kvrocks server [default: Tandem is measured alone]
    #[arg(long)]
    pub kvrocks: Option<PathBuf>,
    /// Memory of each server, including the page cache
    #[arg(long, default_value_t = 128)]
    pub memory_mib: u64,
    /// Duration of each measurement after the load
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
}

/// The options of [`Comparison::Overwrite`].
#[derive(Debug, Clone, clap::Args)]
pub struct OverwriteSettings {
    /// The Kvrocks server [default: Tandem is measured alone]
    #[arg(long)]
    pub kvrocks: Option<PathBuf>,
    /// Memory of each server, including the page cache
    #[arg(long, default_value_t = 256)]
    pub memory_mib: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 1000)]
    pub value_bytes: usize,
}

/// The options of [`Comparison::Merge`].
#[derive(Debug, Clone, clap::Args)]
pub struct MergeSettings {
    /// Bytes of each value
    #[arg(long, default_value_t = 4000)]
    pub value_bytes: usize,
    /// Writes per second on each side
    #[arg(long, default_value_t = 1000)]
    pub rate: u32,
}

/// The options of [`Comparison::Rejoin`].
#[derive(Debug, Clone, clap::Args)]
pub struct RejoinSettings {
    /// The Kvrocks server [default: Tandem is measured alone]
    #[arg(long)]
    pub kvrocks: Option<PathBuf>,
    /// Bytes of each value
    #[arg(long, default_value_t = 4000)]
    pub value_bytes: usize,
}

/// The options of [`Comparison::Distance`].
#[derive(Debug, Clone, clap::Args)]
pub struct DistanceSettings {
    /// Delay of a round trip
    #[arg(long, default_value_t = 80)]
    pub round_trip_ms: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 1000)]
    pub value_bytes: usize,
}

/// The options of [`Comparison::Scale`].
#[derive(Debug, Clone, clap::Args)]
pub struct ScaleSettings {
    /// Memory at both sizes, including the page cache
    #[arg(long, default_value_t = 512)]
    pub memory_mib: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 1000)]
    pub value_bytes: usize,
    /// Gigabytes of a volume that is made for the full size; the small run gets a tenth [default: the volume of --dir]
    #[arg(long)]
    pub volume_gb: Option<u64>,
    /// Share of the writes that set a TTL, which is longer than a day
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=100))]
    pub ttl_percent: u8,
    /// Share of the keys that are overwritten, unless --time-max ends that earlier
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub overwrite_percent: u64,
}

/// Redis and Tandem side by side, as one table of ratios.
#[derive(Debug, Clone, clap::Parser)]
#[command(name = "bench")]
pub struct Settings {
    /// What to compare, if not single servers.
    #[command(subcommand)]
    pub comparison: Option<Comparison>,
    /// The server binary, started as `PATH server --port ...` [default: `tandem` beside this program]
    #[arg(long)]
    pub tandem: Option<PathBuf>,
    /// One more argument for each Tandem server; may be repeated
    #[arg(long, allow_hyphen_values = true)]
    pub tandem_arg: Vec<String>,
    /// The Redis or Valkey server
    #[arg(long, default_value = "/usr/bin/redis-server")]
    pub redis: PathBuf,
    /// Another Redis or Valkey server; may be repeated. In `commands` and `applications`, the best one is the baseline
    #[arg(long)]
    pub peer: Vec<PathBuf>,
    /// A directory in which npm has installed bullmq and ioredis
    #[arg(long, default_value = "e2e/clients/node")]
    pub bullmq: PathBuf,
    /// The reference load generator
    #[arg(long, default_value = "/usr/bin/redis-benchmark")]
    pub redis_benchmark: PathBuf,
    /// Random keys [default: 1000000, with --quick 400000]
    #[arg(long)]
    pub keys: Option<u64>,
    /// Shorter cells, fewer keys and no redis-benchmark, as for the table in the manual
    #[arg(long)]
    pub quick: bool,
    /// Seconds after which no measurement is started; skipped rows are marked [default: 3600, with --quick 720]
    #[arg(long)]
    pub time_max: Option<u64>,
    /// Disables CPU pinning, which gives the last core to the load generator and the others to the servers
    #[arg(long)]
    pub no_pin: bool,
    /// Only this section; may be repeated
    #[arg(long)]
    pub only: Vec<Section>,
    /// Only the rows whose names begin like this; not for `throughput`, `memory`, `queue`, `lag`, `resync` and `restart`
    #[arg(long, value_delimiter = ',')]
    pub rows: Vec<String>,
    /// Commands per batch in `throughput` and `commands`; may be repeated
    #[arg(long, default_values_t = [1, 16])]
    pub pipeline: Vec<usize>,
    /// Where the data directories are made [default: the system's temporary directory]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Bytes of data in a full resync
    #[arg(long, default_value_t = 100_000_000)]
    pub resync_bytes: u64,
    /// Bytes of the values in a full resync; may be repeated
    #[arg(long, default_values_t = [100, 1024])]
    pub resync_value: Vec<usize>,
    /// Also prints progress, and the highest latency of each second of a full resync, to standard error
    #[arg(long)]
    pub verbose: bool,
    /// Rounds per cell; the median is reported
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// When the program began.
    #[arg(skip = Instant::now())]
    pub started: Instant,
}

impl Settings {
    /// Returns the number of random keys.
    pub fn key_count(&self) -> u64 {
        let default = if self.quick { 400_000 } else { 1_000_000 };
        self.keys.unwrap_or(default).max(1000)
    }

    /// Returns the number of random keys for values of this size. With `--quick`, they total no more bytes than the
    /// usual number of small values.
    pub fn key_count_of(&self, value_bytes: usize) -> u64 {
        let is_big = self.quick && value_bytes > 500;
        self.key_count() / if is_big { 4 } else { 1 }
    }

    /// Returns the remaining time.
    pub fn time_left(&self) -> Duration {
        let default = if self.quick { 720 } else { 3600 };
        let time_max = Duration::from_secs(self.time_max.unwrap_or(default));
        time_max.saturating_sub(self.started.elapsed())
    }

    /// Fails if the time limit has passed.
    pub fn ensure_time(&self) -> Result<()> {
        ensure!(
            !self.time_left().is_zero(),
            "the time of --time-max is over"
        );
        Ok(())
    }

    /// Returns the time limit for one server in one round of a cell.
    pub fn cell_time(&self) -> Duration {
        Duration::from_millis(if self.quick { 500 } else { 2000 })
    }

    /// Returns the number of single commands in one round of a cell that is limited by a count.
    pub fn operations(&self) -> u64 {
        if self.quick { 50_000 } else { 200_000 }
    }

    /// Whether a section is selected.
    pub fn wants(&self, section: Section) -> bool {
        self.only.is_empty() || self.only.contains(&section)
    }

    /// Whether a row is selected.
    pub fn wants_row(&self, name: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|start| name.starts_with(start))
    }

    /// Returns the settings for --redis, and for each --peer in its place.
    pub fn of_each_baseline(&self) -> impl Iterator<Item = Self> {
        std::iter::once(&self.redis)
            .chain(&self.peer)
            .map(|redis| Self {
                redis: redis.clone(),
                ..self.clone()
            })
    }

    /// Returns the time of a device write, if each server gets a slow volume.
    pub fn write_time(&self) -> Option<Duration> {
        match self.comparison {
            Some(Comparison::Durable { write_us }) => Some(Duration::from_micros(write_us)),
            _ => None,
        }
    }

    /// Returns the path of Kvrocks.
    pub fn kvrocks_path(&self) -> Result<PathBuf> {
        match &self.comparison {
            Some(Comparison::Disk(disk)) => disk.kvrocks.clone(),
            Some(Comparison::ColdCollections(options)) => options.kvrocks.clone(),
            Some(Comparison::Overwrite(options)) => options.kvrocks.clone(),
            Some(Comparison::Rejoin(options)) => options.kvrocks.clone(),
            Some(Comparison::Modules { kvrocks }) => Some(kvrocks.clone()),
            _ => None,
        }
        .context("Kvrocks is measured only with `--kvrocks FILE`")
    }

    /// Returns the path of the server binary. The default is next to this program.
    pub fn tandem_path(&self) -> Result<PathBuf> {
        if let Some(path) = &self.tandem {
            return Ok(path.clone());
        }
        let own = std::env::current_exe().context("failed to find this program's own path")?;
        Ok(own.with_file_name("tandem"))
    }
}
