//! The log archive of a sharded cluster.

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Server, Story};
use tandem_proto::ShardId;

use super::writers::{Numbers, Routed};
use super::{Cluster, PARTITIONS, add_user, key_of, load_library, wait_for_user};
use crate::backup::store::{Store, moment};
use crate::duplication::site::ask;
use crate::stage::TIMEOUT;

impl Cluster {
    /// Waits until the archive can restore the present.
    fn wait_for_archive(&self) -> Result<()> {
        let now_ms = moment().as_millisecond() as u64;
        wait_for("the archive to reach the present", TIMEOUT, || {
            // Without a write, the next chunk can be half a minute away.
            Routed::new(self.at(ShardId(0))).ask(&["SET", "tick", "1", "PX", "1"])?;
            let period = self.at(ShardId(0)).status()?.archive.unwrap_or_default();
            Ok((period.earliest_ms > 0 && period.latest_ms > now_ms).then_some(()))
        })
    }
}

#[test]
#[ignore = "long"]
fn a_gap_in_a_later_shard_leaves_an_earlier_moment_restorable() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::prepare(&["1", "2"], PARTITIONS)?;
    cluster.map.partitions[1].shard = ShardId(0);
    cluster.map.partitions[3].shard = ShardId(0);
    let second = cluster.map.shards.remove(&ShardId(1)).context("no shard")?;
    cluster.publish()?;
    let store = Store::new()?;
    let key = key_of(0);
    cluster.at(ShardId(0)).ask::<()>(&["SET", &key, "wanted"])?;
    let archiver = store.archive(cluster.at(ShardId(0)))?;
    cluster.wait_for_archive()?;
    let until = moment();
    cluster.wait_for_archive()?;
    let earlier = store.chunks()?;

    cluster.map.shards.insert(ShardId(1), second);
    cluster.relocate(0, ShardId(1))?;
    cluster.at(ShardId(1)).ask::<()>(&["SET", &key, "later"])?;
    cluster.wait_for_archive()?;
    let mut lost = store.chunks()?;
    lost.retain(|path| !earlier.contains(path));
    cluster.wait_for_archive()?;
    drop(archiver);
    for path in lost {
        std::fs::remove_file(path)?;
    }
    let restored = store.restored(until)?;
    assert_eq!(restored.instance().ask::<String>(&["GET", &key])?, "wanted");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_flushall_is_undone_across_a_resharding() -> Result<()> {
    let _story = Story::begin();
    let mut cluster = Cluster::prepare(&["1", "2", "3"], PARTITIONS)?;
    let third = cluster.map.shards.remove(&ShardId(2)).context("no shard")?;
    cluster.map.partitions[2].shard = ShardId(0);
    cluster.publish()?;
    let (store, numbers, first) = (Store::new()?, Numbers::default(), cluster.at(ShardId(0)));
    let _archiver = numbers.write_during(first, || {
        let archiver = store.archive(cluster.at(ShardId(1)))?;
        cluster.wait_for_archive()?;
        load_library(cluster.at(ShardId(1)), "library")?;
        add_user(&cluster)?;
        cluster.map.shards.insert(ShardId(2), third);
        for (partition, to) in [(2, ShardId(2)), (1, ShardId(2))] {
            cluster.relocate(partition, to)?;
            numbers.wait_for_more()?;
        }
        cluster.wait_for_archive()?;

        // Only the old shard has the log from before this move, so it waits for the archiver.
        drop(archiver);
        numbers.wait_for_more()?;
        cluster.relocate(0, ShardId(1))?;
        for _ in 0..8 {
            numbers.wait_for_more()?;
        }
        ensure!(cluster.leftovers(ShardId(0))? == 1);
        let archiver = store.archive(first)?;
        wait_for("the removal", TIMEOUT, || {
            Ok((cluster.leftovers(ShardId(0))? == 0).then_some(()))
        })?;
        Ok(archiver)
    })?;
    let text = store.run(first, "backup --verify")?;
    ensure!(
        text.contains("log: replayed, ") && !text.contains("not compared with"),
        "{text}"
    );

    let before = moment();
    cluster
        .servers
        .iter()
        .try_for_each(|it| ask::<()>(it.instance(), "FLUSHALL"))?;
    cluster.relocate(3, ShardId(1))?;
    cluster.wait_for_archive()?;
    let listed = store.run(first, &format!("log --from {before}"))?;
    let flush = listed
        .lines()
        .find(|line| line.ends_with("flush"))
        .context(listed.clone())?;
    let until: Timestamp = flush.split(' ').next().unwrap_or_default().parse()?;
    ensure!(
        store.run(first, "backup --list")?.lines().count() == 2,
        "the log had a gap"
    );

    let (same, fewer) = (
        Cluster::start(&["11", "12"], PARTITIONS)?,
        Cluster::start(&["21", "22"], 3)?,
    );
    let plain = Server::start(&[("server-id", "9")])?;
    for at in [same.at(ShardId(0)), fewer.at(ShardId(0)), plain.instance()] {
        store.run(at, &format!("restore --until {until}"))?;
        numbers.check(at)?;
        ask::<()>(at, "FCALL library 0")?;
        wait_for_user(at)?;
    }
    Ok(())
}
