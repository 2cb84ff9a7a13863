//! Small applications run on masters that are cut off at random. What their clients read is judged by the rules that
//! docs/concepts/consistency.md promises, and not by whether the masters agree.
//!
//! `TANDEM_WORLDS=n` sets the number of worlds, and `TANDEM_WORLD_SEED=n` the first seed.

mod counting;
mod expiring;
mod masters;
mod replacing;

use crate::worlds::number;
use masters::{Application, Masters};
use tandem_merge::rules::{Rule, without};

const APPLICATIONS: [Application; 7] = [
    counting::METER,
    counting::METER_IN_A_HASH,
    expiring::RATE_LIMITER,
    expiring::SESSIONS,
    replacing::CACHE,
    replacing::MENU,
    replacing::BITMAP,
];

#[test]
fn applications_read_what_the_rules_promise() {
    let first = number("TANDEM_WORLD_SEED", 0);
    for seed in first..first + number("TANDEM_WORLDS", tandem_support::tier::seeds(2000)) {
        for application in APPLICATIONS {
            if let Err(failure) = Masters::run(seed, application) {
                panic!("{failure}");
            }
        }
    }
}

#[test]
fn an_application_notices_each_mechanism_that_is_left_out() {
    let needs = [
        (counting::METER, Rule::EndedSums),
        (expiring::RATE_LIMITER, Rule::OwnTtl),
        (expiring::SESSIONS, Rule::Restoration),
        (expiring::SESSIONS, Rule::Absences),
        (replacing::CACHE, Rule::Absences),
        (replacing::CACHE, Rule::Heard),
        (replacing::MENU, Rule::LaterReplacement),
        (replacing::BITMAP, Rule::DatedChanges),
    ];
    for (application, rule) in needs {
        let _out = without(rule);
        let is_noticed = (0..500).any(|seed| Masters::run(seed, application).is_err());
        assert!(is_noticed, "{rule:?} on {}", application.name);
    }
}
