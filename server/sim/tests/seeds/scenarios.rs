//! Sequences of faults that random ones would rarely form, as [scripts](crate::script). The seed draws the timing, the
//! settings and the instance for each part.

use std::sync::LazyLock;

/// The first seed of the first scenario.
const FIRST_SCRIPTED: u64 = 3_000_000_000;
/// Number of seeds of each scenario.
const SEEDS: u64 = 1_000_000;

/// Names and scripts. New ones go at the end, so that the others keep their seeds.
const SCENARIOS: &[(&str, &str)] = &[
    (
        "crash",
        "groups 3 4 5; absent; wait 0 300; crash a; expect 1500 serving bcde; start a; expect 3000 followed bcde",
    ),
    (
        "hang",
        "groups 3 4 5; absent; wait 0 300; hang a; expect 2000 serving bcde; start a; expect 3000 followed bcde",
    ),
    (
        "isolated leader",
        "groups 3 4 5; absent; cut a bcde; expect 2000 serving bcde; heal; expect 3000 followed bcde",
    ),
    (
        "leader with a minority",
        "groups 4 5; absent; cut a cde; expect 2500 serving bcde",
    ),
    (
        "hung disk",
        "groups 3 4 5; absent; hang-disk a; expect 3500 serving bcde",
    ),
    (
        "failed disk",
        "groups 3 4 5; absent; write a; wait 100; fail-disk a; write a; expect 2500 serving bcde",
    ),
    (
        "shutdown",
        "groups 3 4 5; absent; wait 0 300; terminate a; expect 1500 serving bcde",
    ),
    (
        "restart of all",
        "groups 3 4 5; absent; wait 0 300; crash abcde; start bcde; wait 0 500; start a; expect 4000 followed abcde",
    ),
    (
        "failing candidate",
        "groups 5; absent; crash a; await 1000 standing bcde; wait 0 300; hang b; expect 5000 serving cde",
    ),
    (
        "other masters",
        "groups 3+3 1+3+3; absent; wait 300; crash a; expect 3000 serving bc; expect 2000 peered bc",
    ),
    (
        "isolated voter",
        "groups 3 4 5; absent; wait 1000; cut b acde; wait 1000 2000; heal; expect 3000 followed a",
    ),
    (
        "bad link",
        "groups 3 4 5; absent; wait 1000; cut a b; wait 1000 2000; heal; expect 3000 followed a",
    ),
    (
        "pause",
        "groups 3 4 5; pause; expect 3000 paused a; absent; crash a; wait 1000; start a; expect 3000 followed a",
    ),
    (
        "failed transfer",
        "groups 3 4 5; absent; cut b acde; lead b; wait 1300 7000; heal; expect 4000 followed abcde",
    ),
    (
        "two halves",
        "groups 4; absent; cut ab cd; lead bc; wait 800 1500; heal; expect 5000 followed abcd",
    ),
    (
        "restored voter",
        "groups 3; absent; snapshot b; cut a c; write a; wait 1500; crash ab; restore b; start b; wait 1000; \
         heal; start a; expect 4000 followed abc; expect 0 restored b",
    ),
    (
        "restored leader",
        "groups 3; absent; snapshot a; write a; wait 1000; lag a bc; wait 300; heal; wait 300; \
         crash a; restore a; start a; expect 4000 followed abc; expect 0 restored a",
    ),
    (
        "removed voter stands",
        "groups 5; absent; cut de abc; prefer a abc; expect 3000 settled a abc; lead d; wait 200; \
         heal; cut ab cde; wait 1200; write a; wait 300",
    ),
    (
        "change in a partition",
        "groups 5; absent; prefer a abc; expect 3000 settled a abc; cut ade bc; prefer a ade; \
         expect 3000 serving bc; write a; wait 300",
    ),
    (
        "change without notices",
        "groups 5; absent; prefer a abc; expect 3000 settled a abc; mute ade bc; prefer a ade; wait 1000; \
         cut ade bc; expect 3000 serving bc; write a; wait 300",
    ),
    (
        "change without records",
        "groups 5; absent; mute abc de; prefer a abc; expect 3000 settled a abc; prefer a ade; wait 300; \
         lag a de; write a; wait 150; heal; lag a de; await 800 voters de ade; crash a; cut bc de; wait 1500",
    ),
    (
        "end of elections in a partition",
        "groups 5; absent; prefer a abc; expect 3000 settled a abc; cut ade bc; release a; wait 200; \
         appoint a ade; expect 3000 serving bc; write a; wait 300",
    ),
    (
        "two leaders change the voters",
        "groups 5; absent; mute abc de; prefer a abc; expect 3000 settled a abc; prefer a ade; wait 300; \
         lag a de; wait 600; heal; lag a de; mute ade bc; \
         await 1000 joint a; cut a de; await 2000 voters a abc; heal; cut a bcde; lead b; \
         await 3000 settled b abc; prefer b bde; await 2000 voters b bde; heal; cut ac bde; \
         wait 2000; write b; wait 300",
    ),
    (
        "crash while scaling",
        "groups 4 5; scale 3; await 3000 joint abcde; absent; wait 0 200; crash a; expect 4000 serving bcde",
    ),
    (
        "crash while a volume is replaced",
        "groups 3 4 5; wipe b; await 5000 joint a; absent; wait 0 200; crash a; wait 0 1500; start a; \
         expect 5000 serving abcde",
    ),
    (
        "rolling update",
        "groups 3; update; expect 60000 settled abc abc; absent; wait 300; crash abc; start bc; \
         expect 3000 serving bc",
    ),
    (
        "lost volume while elections end",
        "groups 4; scale 2; wait 150 300; wipe a; scale 4; expect 20000 serving abcd",
    ),
];

/// A script that replaces those of all scenarios.
static REPLACEMENT: LazyLock<Option<String>> =
    LazyLock::new(|| std::env::var("TANDEM_SIM_SCRIPT").ok());

/// Returns the script of a seed, if it has one.
pub(crate) fn script_of(seed: u64) -> Option<&'static str> {
    let (_, script) = *SCENARIOS.get((seed.checked_sub(FIRST_SCRIPTED)? / SEEDS) as usize)?;
    Some(REPLACEMENT.as_deref().unwrap_or(script))
}

/// Returns the first seed of a scenario.
pub(crate) fn first_seed(name: &str) -> u64 {
    let place = SCENARIOS.iter().position(|(known, _)| *known == name);
    FIRST_SCRIPTED + SEEDS * place.expect("the scenario exists") as u64
}

/// Numbers the seeds so that the scenarios take turns.
pub(crate) fn seed_in_turn(turn: u64) -> u64 {
    let count = SCENARIOS.len() as u64;
    FIRST_SCRIPTED + SEEDS * (turn % count) + turn / count
}

#[test]
fn each_scenario_passes() {
    for (name, _) in SCENARIOS {
        let seed = first_seed(name);
        let ended = super::attempt(seed, crate::sabotage::Sabotage::None);
        assert!(ended.is_ok(), "seed {seed} ({name}): {ended:?}");
    }
}
