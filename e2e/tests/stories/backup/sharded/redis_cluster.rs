//! Migrations from a real Redis Cluster, and back to one.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Story, ports};
use tandem_proto::ShardId;
use tandem_proto::shards::{slot_of, slots_of};
use tandem_support::reference::Redis;
use tempfile::TempDir;

use super::writers::{Numbers, Routed};
use super::{Cluster, PARTITIONS};
use crate::copy::{CAUGHT_UP, Copying};
use crate::duplication::site::ask;
use crate::stage::{EQUAL_TIMEOUT, succeeds};

/// Three masters, and a replica of the second.
struct Nodes {
    all: Vec<Redis>,
    directory: TempDir,
}

impl Nodes {
    fn start(program: fn(&[&str]) -> Redis) -> Result<Self> {
        let (directory, mut all, mut buses) = (TempDir::new()?, Vec::new(), Vec::new());
        for number in 0..4 {
            let (bus, path) = (
                ports::free()?.to_string(),
                directory.path().join(number.to_string()),
            );
            std::fs::create_dir(&path)?;
            let cluster = [
                "--cluster-enabled",
                "yes",
                "--cluster-port",
                &bus,
                "--dir",
                &path.to_string_lossy(),
            ];
            all.push(program(
                &[&cluster[..], &["--repl-diskless-sync-delay", "0"]].concat(),
            ));
            buses.push(bus);
        }
        let nodes = Self { all, directory };
        for (number, bus) in buses.iter().enumerate() {
            let (at, slots) = (nodes.at(number), slots_of(number as u32, 3));
            ask::<()>(at, &format!("CLUSTER SET-CONFIG-EPOCH {}", number + 1))?;
            if number < 3 {
                ask::<()>(
                    at,
                    &format!("CLUSTER ADDSLOTSRANGE {} {}", slots.start(), slots.end()),
                )?;
            }
            if number > 0 {
                ask::<()>(
                    nodes.at(0),
                    &format!("CLUSTER MEET 127.0.0.1 {} {bus}", at.port),
                )?;
            }
        }
        wait_for("a cluster", EQUAL_TIMEOUT, || {
            for number in 0..4 {
                let info: String = ask(nodes.at(number), "CLUSTER INFO")?;
                ensure!(
                    info.contains("cluster_state:ok") && info.contains("known_nodes:4"),
                    "{info}"
                );
            }
            ask::<()>(nodes.at(3), &format!("CLUSTER REPLICATE {}", nodes.id(1)?)).map(Some)
        })?;
        wait_for("the replica", EQUAL_TIMEOUT, || {
            let is_known = |at| {
                ask::<String>(nodes.at(at), "CLUSTER NODES").is_ok_and(|it| it.contains("slave"))
            };
            let is_linked = nodes.at(3).info("replication")?["master_link_status"] == "up";
            Ok((is_linked && (0..3).all(is_known)).then_some(()))
        })?;
        Ok(nodes)
    }

    fn at(&self, number: usize) -> Instance {
        Instance::at(self.all[number].port)
    }

    fn id(&self, number: usize) -> Result<String> {
        ask(self.at(number), "CLUSTER MYID")
    }

    /// Lets the replica take over, and kills its master.
    fn fail_over(&self) -> Result<()> {
        wait_for("the promotion", EQUAL_TIMEOUT, || {
            // It is refused once the replica is a master.
            drop(ask::<()>(self.at(3), "CLUSTER FAILOVER"));
            std::thread::sleep(Duration::from_millis(500));
            Ok((self.at(1).info("replication")?["role"] == "slave").then_some(()))
        })?;
        drop(ask::<()>(self.at(1), "SHUTDOWN NOSAVE NOW"));
        Ok(())
    }

    /// Moves the slot of a key from the first master to the third, key by key. `halfway` runs while clients get `ASK`.
    fn migrate(&self, key: &str, halfway: impl FnOnce() -> Result<()>) -> Result<()> {
        let (slot, from, to) = (slot_of(key.as_bytes()), self.at(0), self.at(2));
        ask::<()>(
            to,
            &format!("CLUSTER SETSLOT {slot} IMPORTING {}", self.id(0)?),
        )?;
        ask::<()>(
            from,
            &format!("CLUSTER SETSLOT {slot} MIGRATING {}", self.id(2)?),
        )?;
        for key in ask::<Vec<String>>(from, &format!("CLUSTER GETKEYSINSLOT {slot} 1000"))? {
            ask::<()>(from, &format!("MIGRATE 127.0.0.1 {} {key} 0 5000", to.port))?;
        }
        halfway()?;
        [to, from]
            .into_iter()
            .try_for_each(|at| ask(at, &format!("CLUSTER SETSLOT {slot} NODE {}", self.id(2)?)))
    }

    /// Moves a slot that the load uses, and fails over.
    fn disturb(&self, numbers: &Numbers) -> Result<()> {
        let mut keys = (0..20).map(|number| format!("set:{number}"));
        let key = keys
            .find(|key| slots_of(0, 3).contains(&slot_of(key.as_bytes())))
            .context("no key")?;
        self.migrate(&key, || (0..4).try_for_each(|_| numbers.wait_for_more()))?;
        self.fail_over()?;
        numbers.wait_for_more()
    }
}

/// Waits until the changes alone have made both sides equal, and ends the copy.
fn cut_over(copying: Copying, source: Instance, target: Instance) -> Result<()> {
    succeeds(
        target,
        &format!("compare {} --timeout 40", source.address()),
    )?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["CLIENT TRACKING", "verified"])
}

fn migrate_and_return(program: fn(&[&str]) -> Redis) -> Result<()> {
    let _story = Story::begin();
    let (old, mut tandem, numbers) = (
        Nodes::start(program)?,
        Cluster::start(&["1", "2"], PARTITIONS)?,
        Numbers::default(),
    );
    let (directory, shard) = (old.directory.path(), tandem.at(ShardId(0)));
    Routed::new(old.at(0)).ask(&["XADD", "stream", "*", "f", "v"])?;
    let copying = numbers.write_during(old.at(0), || {
        // The node that the user names is the one that fails.
        let copying = Copying::start_in(directory, old.at(1), shard, &[])?;
        copying.wait_for(CAUGHT_UP)?;
        tandem.relocate(0, ShardId(1))?;
        old.disturb(&numbers).map(|()| copying)
    })?;
    cut_over(copying, old.at(0), shard)?;
    numbers.check(shard)?;

    let back = Nodes::start(program)?;
    let copying = numbers.write_during(shard, || {
        let copying = Copying::start_in(directory, shard, back.at(1), &[])?;
        copying.wait_for(CAUGHT_UP)?;
        tandem.relocate(1, ShardId(0))?;
        tandem.servers[1].restart()?;
        back.disturb(&numbers).map(|()| copying)
    })?;
    cut_over(copying, shard, back.at(0))?;
    numbers.check(back.at(0))?;

    let (mut command, last) = ("import".to_owned(), Cluster::start(&["11", "12"], 5)?);
    for number in [0, 2, 3] {
        ask::<()>(back.at(number), "SAVE")?;
        command = format!(
            "{command} {}/{number}/dump.rdb",
            back.directory.path().display()
        );
    }
    succeeds(
        shard,
        &format!("{command} --server {}", last.at(ShardId(0)).address()),
    )?;
    numbers.check(last.at(ShardId(0)))
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_redis_cluster_moves_into_shards_and_back_under_load() -> Result<()> {
    migrate_and_return(Redis::start_current)
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_valkey_cluster_moves_into_shards_and_back_under_load() -> Result<()> {
    migrate_and_return(Redis::start_valkey)
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_copy_does_not_end_while_a_slot_is_migrating() -> Result<()> {
    let _story = Story::begin();
    let (old, tandem) = (
        Nodes::start(Redis::start_current)?,
        Cluster::start(&["1"], PARTITIONS)?,
    );
    ask::<()>(old.at(0), "SET b 1")?;
    let mut copying = None;
    old.migrate("b", || {
        let started = Copying::start_in(
            old.directory.path(),
            old.at(0),
            tandem.at(ShardId(0)),
            &["--no-follow"],
        )?;
        copying
            .insert(started)
            .wait_for("waiting for the migration of slot 3300")
    })?;
    copying
        .context("no copy")?
        .ends_with(0, &["all 1 keys are equal"])
}
