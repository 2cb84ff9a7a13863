//! Renders the status of a `ShardedCluster` as tables.

use tandem_api::sharded_cluster::{MoveStatus, ShardSummary, ShardedClusterStatus};

use super::table::{align, conditions};

const SHARD_HEAD: [&str; 4] = ["SHARD", "READY", "ADDRESS", "PARTITIONS"];
const MOVE_HEAD: [&str; 5] = ["PARTITION", "FROM", "TO", "PHASE", "REASON"];

/// Renders the shards, the moves that are under way, and the conditions.
pub fn render_cluster(status: &ShardedClusterStatus) -> String {
    let mut rows = vec![SHARD_HEAD.map(String::from).to_vec()];
    rows.extend(status.shards.iter().map(shard));
    let mut text = align(&rows) + "\n";
    if !status.moves.is_empty() {
        let mut rows = vec![MOVE_HEAD.map(String::from).to_vec()];
        rows.extend(status.moves.iter().map(moving));
        text.push_str(&align(&rows));
        text.push('\n');
    }
    text + &conditions(&status.conditions)
}

fn shard(shard: &ShardSummary) -> Vec<String> {
    let runs = shard.partitions.chunk_by(|one, next| one + 1 == *next);
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    vec![
        shard.name.clone(),
        if shard.ready { "yes" } else { "no" }.into(),
        shard.address.clone(),
        runs.collect::<Vec<_>>().join(" "),
    ]
}

fn moving(one: &MoveStatus) -> Vec<String> {
    vec![
        one.partition.to_string(),
        one.from.clone(),
        one.to.clone(),
        one.phase.clone(),
        one.message.clone(),
    ]
}
