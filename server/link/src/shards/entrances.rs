//! The *entrance* of each shard, which is the instance that takes its writes, as the shards announce it to each other.
//!
//! The operator's directory lags behind an election, and stays behind while the operator is away. So the announcement
//! with the latest route corrects it. Nothing is stored, because every entrance repeats its announcement. No guarantee
//! depends on one: an instance that is wrongly taken for an entrance refuses or redirects.
//!
//! An instance of an earlier release announces nothing. The announcement of its predecessor therefore lapses when it is
//! no longer repeated, unless it is from an epoch that the directory has not seen.

use std::collections::BTreeMap;
use tandem_proto::ShardId;
use tandem_proto::shards::{Announcement, Directory, Health, Roster};

/// Interval at which an entrance repeats its announcement.
pub const REPEAT_MS: u64 = 1000;
/// Time for which an announcement counts as repeated.
const FRESH_MS: u64 = 5 * REPEAT_MS;

#[derive(Debug)]
struct Heard {
    announcement: Announcement,
    at_ms: u64,
    /// Version of the directory at that time.
    directory_version: u64,
}

impl Heard {
    fn is_fresh(&self, now_ms: u64) -> bool {
        now_ms < self.at_ms + FRESH_MS
    }
}

/// The latest announcement of each shard in the directory.
#[derive(Debug, Default)]
pub struct Entrances(BTreeMap<ShardId, Heard>);

impl Entrances {
    /// Keeps an announcement, unless one with a later route is still being repeated. Returns whether its route is new.
    pub fn hear(&mut self, announcement: Announcement, directory: &Directory, now_ms: u64) -> bool {
        self.0
            .retain(|shard, _| directory.shards.contains_key(shard));
        let shard = announcement.shard;
        if announcement.cluster != directory.cluster || !directory.shards.contains_key(&shard) {
            return false;
        }
        let known = self.0.get(&shard);
        let outranks = |it: &Heard| it.announcement.route.rank() > announcement.route.rank();
        if known.is_some_and(|it| it.is_fresh(now_ms) && outranks(it)) {
            return false;
        }
        let is_new = known.is_none_or(|it| it.announcement.route != announcement.route);
        let heard = Heard {
            announcement,
            at_ms: now_ms,
            directory_version: directory.version,
        };
        self.0.insert(shard, heard);
        is_new
    }

    /// Returns the announcement of a shard, unless the directory knows better.
    pub fn get(&self, shard: ShardId, directory: &Directory, now_ms: u64) -> Option<&Announcement> {
        let heard = self.0.get(&shard)?;
        let announcement = &heard.announcement;
        let mut nodes = directory.shards.get(&shard)?.nodes.iter();
        let node = nodes.find(|it| it.instance_id == announcement.route.holder)?;
        let has_failed_since =
            node.health == Health::Failed && directory.version != heard.directory_version;
        let is_alive = heard.is_fresh(now_ms) && !has_failed_since;
        (is_alive || announcement.epoch > node.epoch).then_some(announcement)
    }
}

/// Makes the announced instance the master of a roster that names another, or shows it as failed.
pub fn correct(roster: &mut Roster, announcement: &Announcement) {
    let holder = &announcement.route.holder;
    let first = roster.nodes.first();
    if first.is_some_and(|it| it.instance_id == *holder && it.health != Health::Failed) {
        return;
    }
    roster.promote(holder);
    for node in &mut roster.nodes {
        if announcement.absent.contains(&node.instance_id) {
            node.health = Health::Failed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::Epoch;
    use tandem_proto::shards::Node;
    use tandem_proto::status::Route;

    /// Returns a directory of epoch 1 in which `a` is the master, and `b` has this health.
    fn directory(version: u64, health: Health) -> Directory {
        let node = |id: &str, health| Node {
            instance_id: id.into(),
            epoch: Epoch(1),
            health,
            ..Node::default()
        };
        let roster = Roster {
            is_down: false,
            nodes: vec![node("a", Health::Online), node("b", health)],
        };
        Directory {
            cluster: "c".into(),
            version,
            shards: [(ShardId(0), roster)].into(),
        }
    }

    fn announcement(holder: &str, revision: u64, epoch: u64) -> Announcement {
        Announcement {
            cluster: "c".into(),
            shard: ShardId(0),
            epoch: Epoch(epoch),
            route: Route {
                revision,
                holder: holder.into(),
                ..Route::default()
            },
            ..Announcement::default()
        }
    }

    #[test]
    fn neither_a_former_entrance_nor_an_outdated_directory_undoes_an_election() {
        let first = directory(1, Health::Online);
        let elected = announcement("b", 2, 2);
        let mut entrances = Entrances::default();
        assert!(entrances.hear(elected.clone(), &first, 0));
        assert!(!entrances.hear(announcement("a", 1, 1), &first, 1));
        let outdated = directory(2, Health::Failed);
        assert_eq!(
            entrances.get(ShardId(0), &outdated, FRESH_MS),
            Some(&elected)
        );
    }

    #[test]
    fn an_announcement_of_a_known_epoch_ends_with_its_instance() {
        let first = directory(1, Health::Online);
        let mut entrances = Entrances::default();
        entrances.hear(announcement("b", 2, 1), &first, 0);
        assert!(entrances.get(ShardId(0), &first, FRESH_MS - 1).is_some());
        assert_eq!(entrances.get(ShardId(0), &first, FRESH_MS), None);
        assert_eq!(
            entrances.get(ShardId(0), &directory(2, Health::Failed), 1),
            None
        );
        // The revisions of a shard that was created again begin at 1.
        assert!(entrances.hear(announcement("a", 1, 1), &first, FRESH_MS));
    }

    #[test]
    fn other_clusters_and_unknown_shards_are_ignored() {
        let mut entrances = Entrances::default();
        for (cluster, shard) in [("other", ShardId(0)), ("c", ShardId(1))] {
            let foreign = Announcement {
                cluster: cluster.into(),
                shard,
                ..announcement("b", 2, 2)
            };
            assert!(!entrances.hear(foreign, &directory(1, Health::Online), 0));
        }
    }
}
