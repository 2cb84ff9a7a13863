//! The tools on sharded clusters, whose maps the stories set themselves.

mod archive;
mod growth;
mod redis_cluster;
mod writers;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::client::{wait_for, watch_for};
use tandem_e2e::story::{Instance, Server, Story};
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{
    ArrivalPhase, Assignment, Map, Partition, Shard, ShardStatus, partition_of, slot_of,
};
use tandem_proto::{Address, ShardId};
use tandem_support::stop::Stop;

use super::store_of;
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, fails, succeeds, tool};

const PARTITIONS: u32 = 4;
const NOT_SERVED: &str = "does not serve partition";

struct Cluster {
    servers: Vec<Server>,
    map: Map,
}

impl Cluster {
    /// Starts shards with these server ids, which get the partitions in turn. They have no map yet.
    fn prepare(server_ids: &[&str], partitions: u32) -> Result<Self> {
        let count = partitions.to_string();
        let start = |id: &&str| {
            let databases = ("databases", count.as_str());
            Server::start(&[("cluster-enabled", "yes"), databases, ("server-id", id)])
        };
        let servers: Vec<Server> = server_ids.iter().map(start).collect::<Result<_>>()?;
        let shard = |server: &Server| Shard {
            primary: Address {
                host: server.instance().address().ip().to_string(),
                port: server.port(),
            },
            replicas: None,
        };
        let partition = |number| Partition {
            shard: ShardId(number % servers.len() as u32),
            ..Partition::default()
        };
        let map = Map {
            id: format!("cluster-{}", server_ids[0]),
            epoch: 0,
            shards: (0..).map(ShardId).zip(servers.iter().map(shard)).collect(),
            partitions: (0..partitions).map(partition).collect(),
        };
        Ok(Self { servers, map })
    }

    fn start(server_ids: &[&str], partitions: u32) -> Result<Self> {
        let mut cluster = Self::prepare(server_ids, partitions)?;
        cluster.publish()?;
        Ok(cluster)
    }

    fn at(&self, shard: ShardId) -> Instance {
        self.servers[shard.index()].instance()
    }

    fn owner(&self, partition: u32) -> Instance {
        self.at(self.map.partitions[partition as usize].shard)
    }

    fn send_map(&self, shard: ShardId) -> Result<()> {
        let map = self.map.clone();
        let set = AdminCommand::Shards(ShardsCommand::Set(Assignment { shard, map }));
        let mut command = redis::Cmd::new();
        command.arg(set.to_args());
        Ok(command.exec(&mut self.at(shard).connect()?)?)
    }

    fn publish(&mut self) -> Result<()> {
        self.map.epoch += 1;
        let mut shards = self.map.shards.keys();
        shards.try_for_each(|shard| self.send_map(*shard))
    }

    /// Orders a move, and waits until the new shard has the partition. The map still names the old one.
    fn give_partition(&mut self, partition: u32, to: ShardId) -> Result<()> {
        self.map.partitions[partition as usize].to = Some(to);
        self.publish()?;
        wait_for("the move", TIMEOUT, || {
            let json: String = ask(self.at(to), "TANDEM SHARDS STATUS")?;
            let status: ShardStatus = serde_json::from_str(&json)?;
            Ok((status.arrivals[&partition].phase == ArrivalPhase::Complete).then_some(()))
        })
    }

    fn complete(&mut self, partition: u32) -> Result<()> {
        let entry = &mut self.map.partitions[partition as usize];
        entry.shard = entry.to.take().context("no move")?;
        entry.moves += 1;
        self.publish()
    }

    fn relocate(&mut self, partition: u32, to: ShardId) -> Result<()> {
        self.give_partition(partition, to)?;
        self.complete(partition)
    }

    fn leftovers(&self, shard: ShardId) -> Result<usize> {
        let json: String = ask(self.at(shard), "TANDEM SHARDS STATUS")?;
        Ok(serde_json::from_str::<ShardStatus>(&json)?.leftovers.len())
    }

    fn digests(&self) -> Result<Vec<String>> {
        (0..PARTITIONS)
            .map(|it| self.owner(it).digest(it))
            .collect()
    }

    /// Writes keys to the first three partitions, so that the last one stays unused.
    fn fill(&self) -> Result<()> {
        for partition in 0..PARTITIONS - 1 {
            let mut pipeline = redis::pipe();
            for key in keys_of(partition).skip(1).take(50) {
                pipeline.hset(key, "field", partition);
            }
            pipeline.exec(&mut self.owner(partition).connect()?)?;
        }
        Ok(())
    }
}

fn keys_of(partition: u32) -> impl Iterator<Item = String> {
    let all = (0..u32::MAX).map(|number| format!("key{number}"));
    all.filter(move |key| partition_of(slot_of(key.as_bytes()), PARTITIONS) == partition)
}

fn key_of(partition: u32) -> String {
    keys_of(partition).take(1).collect()
}

fn load_library(at: Instance, name: &str) -> Result<()> {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)");
    at.ask(&["FUNCTION", "LOAD", &code])
}

/// Creates the user `app` on every shard.
fn add_user(cluster: &Cluster) -> Result<()> {
    ask::<()>(cluster.at(ShardId(0)), "ACL SETUSER app on >secret")?;
    wait_for_user(cluster.at(ShardId(1)))
}

fn wait_for_user(at: Instance) -> Result<()> {
    wait_for("the user", TIMEOUT, || {
        let names: Vec<String> = ask(at, "ACL USERS")?;
        Ok((names == ["app", "default"]).then_some(()))
    })
}

/// Runs `work` while a client increments a key on whichever shard takes it. `work` sees the acknowledged value.
fn while_counting<T>(
    shards: [Instance; 2],
    key: &str,
    work: impl FnOnce(&AtomicU64) -> Result<T>,
) -> Result<T> {
    let (count, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| {
            let turns = shards.iter().cycle();
            for at in turns.take_while(|_| !is_over.load(Ordering::Relaxed)) {
                if let Ok(value) = at.ask(&["INCR", key]) {
                    count.store(value, Ordering::Relaxed);
                }
                thread::sleep(std::time::Duration::from_millis(5));
            }
        });
        let _stop = Stop(&is_over);
        work(&count)
    })
}

#[test]
#[ignore = "long"]
fn a_backup_follows_moves_and_restores_into_other_shards() -> Result<()> {
    let _story = Story::begin();
    let mut old = Cluster::start(&["1", "2"], PARTITIONS)?;
    let (store, counter, given) = (store_of(&old.servers[0]), key_of(2), old.at(ShardId(0)));
    old.fill()?;
    load_library(old.at(ShardId(0)), "first")?;
    load_library(old.at(ShardId(1)), "second")?;
    add_user(&old)?;
    old.relocate(0, ShardId(1))?;
    let backup = format!("backup {store}");
    let before = while_counting(
        [old.at(ShardId(0)), old.at(ShardId(1))],
        &counter,
        |count| {
            // The tool cannot get past partition 0 until its shard is back. By then, its map is outdated.
            old.servers[1].kill();
            thread::scope(|scope| {
                let running = scope.spawn(|| succeeds(given, &backup));
                wait_for("the start of the backup", TIMEOUT, || {
                    Ok(std::fs::exists(&store)?.then_some(()))
                })?;
                let before = count.load(Ordering::Relaxed);
                old.servers[1].start_again()?;
                old.give_partition(2, ShardId(1))?;
                running.join().expect("no panic").map(|_| before)
            })
        },
    )?;
    let check = |new: &Cluster, counts: std::ops::RangeInclusive<u64>| {
        let count: Option<u64> = new.owner(2).ask(&["GET", &counter])?;
        ensure!(counts.contains(&count.unwrap_or(0)), "{count:?} {counts:?}");
        let last_key = keys_of(2).nth(50).context("no key")?;
        ensure!(new.owner(2).ask::<bool>(&["EXISTS", &last_key])?);
        Ok(())
    };
    let mut new = Cluster::start(&["11", "12", "13"], PARTITIONS)?;
    succeeds(new.at(ShardId(2)), &format!("restore {store}"))?;
    check(&new, before..=old.at(ShardId(1)).ask(&["INCR", &counter])?)?;
    for server in &new.servers {
        ask::<()>(server.instance(), "FCALL first 0")?;
        ask::<()>(server.instance(), "FCALL second 0")?;
        wait_for_user(server.instance())?;
    }
    fails(
        new.at(ShardId(0)),
        &format!("restore {store}"),
        "nothing was restored",
    )?;
    let restored = new.digests()?;
    new.relocate(0, ShardId(2))?;
    new.relocate(2, ShardId(0))?;
    ensure!(new.digests()? == restored);
    new.owner(0).ask::<()>(&["SET", &key_of(0), "later"])?;

    // The map names the old shard of partition 2, which still has an outdated copy.
    succeeds(given, &format!("{backup} --verify"))?;
    succeeds(given, &format!("{backup} --keep 1 --interval 0s"))?;
    ensure!(std::fs::read_dir(&store)?.count() == 1);
    old.complete(2)?;
    let mut last = Cluster::prepare(&["21", "22"], PARTITIONS)?;
    let own = format!("restore {store} --own-partitions");
    // The addresses in the map are closed until each shard has its data.
    for shard in last.map.shards.values_mut() {
        shard.primary.port = given.port;
    }
    let first = last.at(ShardId(0));
    thread::scope(|scope| {
        let waiting = scope.spawn(|| succeeds(first, &own));
        last.publish()?;
        waiting.join().expect("no panic")
    })?;
    ensure!(last.owner(1).digest(1)? != old.owner(1).digest(1)?);
    succeeds(last.at(ShardId(1)), &own)?;
    ensure!(last.digests()? == old.digests()?);
    Ok(())
}

#[test]
fn the_server_of_a_salvage_keeps_and_reports_a_partition_that_has_moved() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::prepare(&["1", "2"], PARTITIONS)?;
    cluster.servers[0].run_under(&["env", "TANDEM_SALVAGE=true"]);
    cluster.servers[0].restart()?;
    cluster.publish()?;
    cluster.fill()?;
    cluster.relocate(0, ShardId(1))?;
    // An ordinary server removes two copies meanwhile, one after the other.
    for partition in [1, 3] {
        cluster.relocate(partition, ShardId(0))?;
        wait_for("the removal", TIMEOUT, || {
            Ok((cluster.leftovers(ShardId(1))? == 0).then_some(()))
        })?;
    }
    cluster.servers[0].restart()?;
    ensure!(cluster.leftovers(ShardId(0))? == 1);
    Ok(())
}

#[test]
fn a_partition_that_leaves_is_neither_read_nor_restored() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::start(&["1", "2"], PARTITIONS)?;
    let (old, mut reader) = (cluster.at(ShardId(0)), cluster.at(ShardId(0)).connect()?);
    old.ask::<()>(&["SET", &key_of(0), "v"])?;
    let mut read = || {
        redis::cmd("TANDEM")
            .arg(("BACKUP", 0))
            .query::<Vec<u8>>(&mut reader)
    };
    ensure!(!read()?.is_empty());
    cluster.give_partition(0, ShardId(1))?;
    ensure!(read().is_err_and(|error| error.to_string().contains(NOT_SERVED)));
    for partition in ["0", "1"] {
        for words in [
            &["BACKUP", partition][..],
            &["RESTORE", partition, partition, "x"],
            &["DIGEST", partition],
            &["SLICEDIGESTS", partition, "0"],
            &["KEYDIGESTS", partition, "0"],
        ] {
            old.refuses(&[&["TANDEM"], words].concat(), NOT_SERVED)?;
        }
    }
    cluster.map.partitions[2].to = Some(ShardId(1));
    cluster.map.epoch += 1;
    cluster.send_map(ShardId(0))?;
    old.refuses(&["TANDEM", "RESTORE", "2", "2", "x"], "is moving")?;
    Ok(())
}

#[test]
fn tools_refuse_what_would_hide_keys() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::start(&["1", "2"], PARTITIONS)?;
    let plain = Server::start(&[])?;
    let (sharded, whole) = (store_of(&cluster.servers[0]), store_of(&plain));
    let (shard, unsharded) = (cluster.at(ShardId(0)), plain.instance());
    cluster.fill()?;
    cluster.relocate(0, ShardId(1))?;
    ask::<()>(unsharded, "MSET k v other v")?;
    ask::<()>(unsharded, "MOVE other 1")?;
    let dump = plain.directory().join("dump.rdb").display().to_string();
    succeeds(unsharded, &format!("export {dump}"))?;
    let listing = succeeds(shard, &format!("backup {sharded}"))?;
    succeeds(unsharded, &format!("backup {whole}"))?;
    let mut twin = Cluster::prepare(&["4"], PARTITIONS)?;
    twin.map.id.clone_from(&cluster.map.id);
    twin.publish()?;
    let id = listing.lines().last().and_then(|it| it.split(' ').next());
    let named = format!("restore {sharded} --backup {}", id.context("no id")?);
    let (own, other) = (shard.address(), cluster.at(ShardId(1)).address());
    for (at, command, expected) in [
        (unsharded, named.clone(), "the target has keys"),
        (twin.at(ShardId(0)), named, "have moves of partitions"),
        (
            shard,
            format!("restore {whole}"),
            "choose it with --database",
        ),
        (
            shard,
            format!("restore {whole} --database 0"),
            "the target has keys",
        ),
        (
            unsharded,
            format!("restore {whole} --own-partitions"),
            "not a shard",
        ),
        (
            shard,
            format!("import {dump} --server {}", shard.address()),
            "has keys in database 1",
        ),
        (shard, format!("compare {other}"), "the same database"),
        (
            unsharded,
            format!("compare {own} --database 1"),
            "only database 0",
        ),
        (
            unsharded,
            format!("copy {own} --hand-over"),
            "needs a ShardedCluster",
        ),
    ] {
        fails(at, &command, expected)?;
    }
    Ok(())
}

#[test]
fn a_copy_reaches_every_shard_while_a_partition_moves() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::start(&["1", "2"], PARTITIONS)?;
    let (source, back) = (Server::start(&[])?, Server::start(&[])?);
    let (from, given) = (source.instance(), cluster.at(ShardId(0)));
    let mut pipeline = redis::pipe();
    for number in 0..600 {
        pipeline.set_ex(format!("key{number}"), number, 9999);
    }
    pipeline.rpush("list", (0..5000).collect::<Vec<_>>());
    pipeline.hset_multiple("hash", &[("a", 1), ("b", 2)]);
    pipeline.exec(&mut from.connect()?)?;
    ask::<()>(from, "XADD stream * f v")?;
    ask::<()>(from, "XGROUP CREATE stream group 0")?;
    let state = source.directory().join("state.json");
    let copy = |from: Instance| {
        let (from, state) = (from.address(), state.display());
        format!("copy {from} --no-follow --state {state}")
    };
    let output = thread::scope(|scope| {
        let running = scope.spawn(|| succeeds(given, &copy(from)));
        watch_for("the first keys", TIMEOUT, || {
            let is_empty = given.digest(0)?.bytes().all(|digit| digit == b'0');
            Ok((!is_empty || running.is_finished()).then_some(()))
        })?;
        cluster.relocate(0, ShardId(1))?;
        running.join().expect("no panic")
    })?;
    ensure!(output.contains("all 603 keys are equal"), "{output}");
    fails(given, &copy(from), "is not empty")?;
    let output = succeeds(back.instance(), &copy(given))?;
    ensure!(output.contains("all 603 keys are equal"), "{output}");

    cluster.owner(3).ask::<()>(&["SET", &key_of(3), "other"])?;
    let extra = keys_of(0).nth(999).context("no key")?;
    cluster.owner(0).ask::<()>(&["SET", &extra, "v"])?;
    let (code, text) = tool(given, &format!("compare {} --timeout 0", from.address()))?;
    let expected = [
        format!("different: {}", key_of(3)),
        format!("only here: {extra}"),
    ];
    ensure!(code == 3 && text.contains("2 keys differ"), "{text}");
    ensure!(expected.iter().all(|line| text.contains(line)), "{text}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_backup_is_restored_into_any_number_of_partitions() -> Result<()> {
    let _story = Story::begin();
    let old = Cluster::start(&["1", "2"], PARTITIONS)?;
    let (store, first) = (store_of(&old.servers[0]), old.at(ShardId(0)));
    old.fill()?;
    let stream = keys_of(1).nth(999).context("no key")?;
    ask::<()>(old.at(ShardId(1)), &format!("XADD {stream} * f v"))?;
    ask::<()>(
        old.at(ShardId(1)),
        &format!("XGROUP CREATE {stream} group 0"),
    )?;
    ask::<()>(
        old.at(ShardId(1)),
        &format!("PEXPIREAT {stream} 99999999999000"),
    )?;
    load_library(first, "library")?;
    add_user(&old)?;
    succeeds(first, &format!("backup {store}"))?;
    let is_equal = |at: Instance| {
        let text = succeeds(at, &format!("compare {} --timeout 0", first.address()))?;
        ensure!(text.contains("0 keys differ, 151 were read"), "{text}");
        wait_for_user(at)?;
        ask::<()>(at, "FCALL library 0")
    };

    let plain = Server::start(&[("server-id", "9")])?;
    fails(
        plain.instance(),
        &format!("restore {store} --database 0"),
        "leave out --database",
    )?;
    // An interrupted restore of other data is neither skipped nor overwritten.
    let mark = format!("tandem:restoring:{{{}}}", tandem_proto::shards::tag_for(0));
    ask::<()>(plain.instance(), &format!("HSET {mark} source other"))?;
    fails(
        plain.instance(),
        &format!("restore {store} --if-missing"),
        "has a part of other",
    )?;
    ask::<()>(plain.instance(), "FLUSHALL")?;
    succeeds(plain.instance(), &format!("restore {store}"))?;
    is_equal(plain.instance())?;
    fails(
        plain.instance(),
        &format!("restore {store}"),
        "the target has keys",
    )?;

    let (whole, other) = (store_of(&plain), Cluster::start(&["11", "12"], 7)?);
    succeeds(plain.instance(), &format!("backup {whole}"))?;
    succeeds(other.at(ShardId(1)), &format!("restore {whole}"))?;
    is_equal(other.at(ShardId(1)))?;

    let last = Cluster::start(&["21", "22"], 3)?;
    for scope in [" --own-partitions", "", " --own-partitions"] {
        succeeds(
            last.at(ShardId(1)),
            &format!("restore {store} --if-missing{scope}"),
        )?;
    }
    is_equal(last.at(ShardId(1)))
}

#[test]
fn an_exported_cluster_is_imported_into_other_shards() -> Result<()> {
    let _story = Story::begin();
    let (mut old, new) = (
        Cluster::start(&["1", "2"], PARTITIONS)?,
        Cluster::start(&["11", "12"], 5)?,
    );
    old.fill()?;
    load_library(old.at(ShardId(0)), "library")?;
    // The map still names the old shard, which has a copy.
    old.give_partition(0, ShardId(1))?;
    old.at(ShardId(1))
        .ask::<()>(&["SET", &key_of(0), "later"])?;
    let extra = Server::start(&[])?;
    let [one, two] =
        ["one.rdb", "two.rdb"].map(|name| extra.directory().join(name).display().to_string());
    ensure!(succeeds(old.at(ShardId(0)), &format!("export {one}"))?.contains("exported 151 keys"));
    ask::<()>(extra.instance(), "SET extra 1")?;
    succeeds(extra.instance(), &format!("export {two}"))?;
    let text = succeeds(
        new.at(ShardId(0)),
        &format!(
            "import {one} {two} --server {}",
            new.at(ShardId(1)).address()
        ),
    )?;
    ensure!(text.contains("imported 152 keys"), "{text}");
    let (_, text) = tool(
        new.at(ShardId(0)),
        &format!("compare {} --timeout 0", old.at(ShardId(0)).address()),
    )?;
    ensure!(
        text.starts_with("only here: extra\n") && text.contains("1 keys differ"),
        "{text}"
    );
    new.servers
        .iter()
        .try_for_each(|it| ask(it.instance(), "FCALL library 0"))
}
