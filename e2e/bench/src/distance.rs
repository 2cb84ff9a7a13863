//! The rate of each kind of transfer over a distant link, beside its rate through the same proxy without delay.
//!
//! The proxy ends the TCP connections, so this shows the round trips of the protocols, but not the windows of TCP.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::{wait_for, watch_for};
use tandem_e2e::process::output_of;
use tandem_e2e::story::Proxy;
use tandem_e2e::story::ports::{self, LINK_OFFSET};
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{Assignment, Map, Partition, Shard};
use tandem_proto::{Address, ShardId};

use super::check::{key_count, load_incompressible, samples_are_whole};
use super::pair::{Pair, Shape};
use super::request::{KEY_BYTES, Values, key_name};
use super::server::{Kind, Server};
use super::settings::{DistanceSettings, Settings};
use super::table::{Better, Table};

/// Traffic from which a copy counts as begun.
const HANDSHAKE_BYTES_MAX: u64 = 64 << 10;
const SETUP_TIMEOUT: Duration = Duration::from_mins(1);

/// Returns the durations of some transfers.
type Measure = fn(&Case<'_>) -> Result<Vec<Duration>>;

/// The names of the rows that each measurement gives.
const MEASURES: [(&[&str], Measure); 3] = [
    (&["first copy", "resync of 0.1 %", "backup"], within_pair),
    (&["duplication"], duplicate),
    (&["move"], move_partition),
];

struct Case<'s> {
    settings: &'s Settings,
    value_bytes: usize,
    round_trip: Duration,
}

/// Measures each kind once without and once with the delay.
pub fn run(settings: &Settings, options: &DistanceSettings, table: &mut Table) {
    let value_bytes = options.value_bytes;
    let megabytes = settings.key_count() as f64 * (KEY_BYTES + value_bytes) as f64 / 1e6;
    for (names, measure) in MEASURES {
        if !names.iter().any(|name| settings.wants_row(name)) {
            continue;
        }
        let rates = [0, options.round_trip_ms].map(|ms| -> Result<Vec<f64>> {
            settings.ensure_time()?;
            let round_trip = Duration::from_millis(ms);
            let times = measure(&Case {
                settings,
                value_bytes,
                round_trip,
            })?;
            Ok(times
                .iter()
                .map(|it| megabytes / it.as_secs_f64())
                .collect())
        });
        let row = |name| format!("{name}, MB/s over {megabytes:.0} MB");
        let rows: Vec<String> = names.iter().map(row).collect();
        table.add_measured(Better::Higher, &rows, &[rates]);
    }
}

impl Case<'_> {
    fn start(&self, options: &str) -> Result<Server> {
        let words: Vec<&str> = options.split(' ').collect();
        Server::start(self.settings, Kind::Tandem, &words)
    }

    fn load(&self, server: &Server) -> Result<Values> {
        let values = load_incompressible(server, self.settings.key_count(), self.value_bytes)?;
        server.patient_client()?.ask(["SAVE"])?;
        Ok(values)
    }

    /// Returns a proxy to a port, and the port on which it listens.
    fn proxy_to(&self, target: u16) -> Result<(Proxy, u16)> {
        let proxy = Proxy::to_port(target)?;
        proxy.delay(self.round_trip / 2);
        let port = proxy.port() + LINK_OFFSET;
        Ok((proxy, port))
    }

    /// Returns the time from the first data until `target` serves all keys.
    fn time_copy(&self, proxy: &Proxy, target: &Server, values: &Values) -> Result<Duration> {
        let count = self.settings.key_count();
        let mut client = target.patient_client()?;
        watch_for("the start of the copy", SETUP_TIMEOUT, || {
            Ok((proxy.bytes() > HANDSHAKE_BYTES_MAX).then_some(()))
        })?;
        let begun = Instant::now();
        wait_for("the end of the copy", self.settings.time_left(), || {
            // A shard refuses this until it serves the partition.
            client.ask(["EXISTS", &key_name(0)])?;
            Ok((key_count(&mut client)? == count).then_some(()))
        })?;
        let elapsed = begun.elapsed();
        samples_are_whole(&mut client, count, values)?;
        Ok(elapsed)
    }
}

fn within_pair(case: &Case<'_>) -> Result<Vec<Duration>> {
    let pair = Pair::start(
        case.settings,
        Shape::Single,
        case.value_bytes,
        case.round_trip,
    )?;
    let copy = pair.fill()?;
    let resync = pair.diverge_and_rejoin()?;
    let backup = back_up(case, pair.master())?;
    Ok(vec![copy.elapsed, resync.elapsed, backup])
}

fn back_up(case: &Case<'_>, server: &Server) -> Result<Duration> {
    let (proxy, port) = case.proxy_to(server.port())?;
    let mut command = Command::new(case.settings.tandem_path()?);
    command.args(["backup", "--server", &format!("127.0.0.1:{port}")]);
    command.arg(server.directory().join("backups"));
    let begun = Instant::now();
    output_of(&mut command)?;
    ensure!(
        proxy.bytes() > HANDSHAKE_BYTES_MAX,
        "the backup has bypassed the proxy"
    );
    Ok(begun.elapsed())
}

fn duplicate(case: &Case<'_>) -> Result<Vec<Duration>> {
    let gateways = [ports::free()?, ports::free()?];
    let east = case.start(&format!("--server-id 1 --duplication-port {}", gateways[0]))?;
    let west = case.start(&format!("--server-id 2 --duplication-port {}", gateways[1]))?;
    let values = case.load(&east)?;
    let (proxy, port) = case.proxy_to(gateways[1])?;
    let key = format!("{:032x}{:032x}", fastrand::u128(..), fastrand::u128(..));
    let accept = format!("DUP REMOTE east KEY {key}");
    let dial = format!("DUP REMOTE west KEY {key} DIAL 127.0.0.1 {port}");
    for (server, line) in [
        (&east, "DUP CLUSTER east"),
        (&west, "DUP CLUSTER west"),
        (&west, accept.as_str()),
        (&east, dial.as_str()),
        (&west, "DUP ADD 0 east"),
        (&east, "DUP ADD 0 west"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        server.client()?.ask(words)?;
    }
    Ok(vec![case.time_copy(&proxy, &west, &values)?])
}

fn move_partition(case: &Case<'_>) -> Result<Vec<Duration>> {
    let old = case.start("--server-id 1 --cluster-enabled yes --databases 1")?;
    let new = case.start("--server-id 2 --cluster-enabled yes --databases 1")?;
    let (proxy, port) = case.proxy_to(old.port())?;
    let shard_at = |port| Shard {
        primary: Address {
            host: "127.0.0.1".into(),
            port,
        },
        replicas: None,
    };
    let publish = |epoch: u64, old_port: u16, to: Option<ShardId>| -> Result<()> {
        for (shard, server) in [(ShardId(0), &old), (ShardId(1), &new)] {
            let map = Map {
                id: "bench".into(),
                epoch,
                shards: [
                    (ShardId(0), shard_at(old_port)),
                    (ShardId(1), shard_at(new.port())),
                ]
                .into(),
                partitions: vec![Partition::new(ShardId(0), 0, to)],
            };
            let set = AdminCommand::Shards(ShardsCommand::Set(Assignment { shard, map }));
            server.client()?.ask(set.to_args())?;
        }
        Ok(())
    };
    publish(1, old.port(), None)?;
    wait_for("the first map", SETUP_TIMEOUT, || {
        old.client()?.ask(["DEL", "probe"]).map(Some)
    })?;
    let values = case.load(&old)?;
    publish(2, port, Some(ShardId(1)))?;
    Ok(vec![case.time_copy(&proxy, &new, &values)?])
}
