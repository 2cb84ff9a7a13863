//! The map of a sharded cluster, as `TANDEM SHARDS SET` receives it. It must survive a round trip, and a valid one must
//! let exactly one of its shards serve each partition.

use tandem_link::shards::place_of;
use tandem_proto::shards::{Assignment, Map, Partition, Shard};
use tandem_proto::{Address, ServerId, ShardId};

pub(super) fn check(input: &[u8]) -> bool {
    let Ok(assignment) = serde_json::from_slice::<Assignment>(input) else {
        return false;
    };
    let text = serde_json::to_vec(&assignment).unwrap();
    assert_eq!(
        serde_json::from_slice::<Assignment>(&text).unwrap(),
        assignment
    );
    let map = assignment.map;
    if !map.is_valid() {
        return false;
    }
    for (number, entry) in map.numbered() {
        let serves = |shard: &&ShardId| place_of(entry, None, **shard, ServerId(1)).is_served();
        assert!(map.shards.keys().filter(serves).eq([&entry.shard]));
        assert!(map.owned_by(entry.shard).any(|owned| owned == number));
        // A move and the origin of a partition's writes are numbered after the completed moves.
        assert!(entry.moves.checked_add(1).is_some());
    }
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let shard = |host: &str| Shard {
        primary: Address {
            host: host.into(),
            port: 6379,
        },
        replicas: None,
    };
    let partitions = [(0, 0, None), (0, 4_294_967_290, Some(1)), (1, 1, None)];
    let map = Map {
        id: "shop".into(),
        epoch: 3,
        shards: [(ShardId(0), shard("a")), (ShardId(1), shard("10.0.0.2"))].into(),
        partitions: partitions
            .map(|(shard, moves, to)| Partition::new(ShardId(shard), moves, to.map(ShardId)))
            .into(),
    };
    vec![
        serde_json::to_vec(&Assignment {
            shard: ShardId(1),
            map,
        })
        .unwrap(),
    ]
}
