//! Seeds that once failed. They reach their case only while the runs stay the same, so a change of the simulator or
//! the planner can turn them into ordinary seeds.

use super::attempt;
use crate::sabotage::Sabotage;

/// Each seed with the bug that it found.
const FOUND: &[(u64, &str)] = &[
    (
        19,
        "a failover during the change to quorum mode discarded writes of Async mode",
    ),
    (
        120,
        "an update replaced a former master that still forwarded the clients of -rw",
    ),
    (
        158,
        "without an operator, a replaced primary ran the write of a client that had left",
    ),
    (
        192,
        "a damaged replica that was ahead of its primary was never repaired",
    ),
    (
        1309,
        "a member forgot one that had left before its last writes arrived, and an expired key returned",
    ),
    (
        1340,
        "a write that TCP repeated just after an isolation undid its retry",
    ),
    (
        1557,
        "a power failure took the record that marked a removal, so the member could never join again",
    ),
    (
        2479,
        "a scale-down waited for a former voter with a failed disk",
    ),
    (
        3515,
        "the position of a new database without origins broke the link",
    ),
    (
        3413,
        "a rebuilt master removed a key before it had fetched its own extension of the TTL from its peer",
    ),
    (
        4745,
        "a new operator moved -rw under an old route, so a frozen holder did not learn that its clients had left",
    ),
    (
        4972,
        "a frozen master ran the first request of a connection unchecked, although its client had left",
    ),
    (
        5595,
        "a voter stopped counting when its first full resync began, and a switchover could not end",
    ),
    (
        5661,
        "a former holder of -rw forwarded a write that TCP repeated just after an isolation",
    ),
    (
        20799,
        "a replica that was ahead connected just before a promotion, and never handed over its writes",
    ),
    (
        9259,
        "a replica that was ahead connected during an earlier handover, which ended before its writes",
    ),
    (
        5972,
        "an isolated primary without an operator removed a key that only its group had, and its counter was lost",
    ),
    (
        6053,
        "an isolated primary without an operator removed a key whose TTL its successor had extended",
    ),
    (
        20_380,
        "a master removed a key whose last write it had sent and then lost in a power failure, and the key returned",
    ),
    (
        108_057,
        "a primary wrote settled heartbeats while it refused a replica that was ahead, and an extended TTL was lost",
    ),
    (
        108_084,
        "without an operator, a primary that knew its successor removed an expired key, which returned",
    ),
    (
        202_007,
        "a replica that left quorum mode released a reply with writes that it then discarded",
    ),
    (
        202_186,
        "a primary closed the origin of a replica that it had refused for being ahead, and an expired key returned",
    ),
    (
        1_000_000_346,
        "an uncommitted record of a former leader kept an empty quorum from electing another",
    ),
    (
        1_000_004_756,
        "the failed log of a partition that had left was not reported",
    ),
];

#[test]
fn seeds_that_once_failed_pass() {
    for &(seed, what) in FOUND {
        let ended = attempt(seed, Sabotage::None);
        assert!(ended.is_ok(), "seed {seed} ({what}): {ended:?}");
    }
}
