//! Random faults in a `HubCluster` and a `DoubleMaster` that share their data through a `Duplication`.
//!
//! `TANDEM_SOAK_MINUTES` sets the duration, in rounds of ten minutes. It must be set.
//! `TANDEM_SOAK_SEED` repeats a sequence of faults.

use std::time::{Duration, Instant};

use fastrand::Rng;
use rustix::process::Signal;
use tandem_e2e::story::Proxy;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Instance, Ledger, Story, Writers, wait_until_equal};

use super::Site;
use crate::support::HEAL_TIMEOUT;

const ROUND_MINUTES: u64 = 10;
const PACE: Pace = Pace {
    pause: Duration::from_millis(50),
    timeout: Duration::from_secs(5),
};
/// Writes that conflict between masters. The digests check them. `#` is a random digit.
const CONFLICTS: [&str; 15] = [
    "SADD set# # #",
    "SREM set# #",
    "ZINCRBY sorted# # #",
    "ZPOPMIN sorted#",
    "LPUSH list# #",
    "RPOP list# 2",
    "XADD stream# MAXLEN 50 * field #",
    "PFADD distinct# ###",
    "BF.ADD filter# ###",
    r#"JSON.MERGE document# $ {"a#":{"b":#}}"#,
    "JSON.DEL document# $.a#",
    "SET mixed# #",
    "HSET mixed# # #",
    "PEXPIRE mixed# 1###",
    "DEL set# list# mixed#",
];

struct Soak {
    sites: [Site; 2],
    line: Proxy,
    services: Vec<Instance>,
    random: Rng,
}

#[test]
#[ignore = "needs TANDEM_SOAK_MINUTES"]
fn random_faults_in_all_three_resources_lose_nothing() {
    let story = Story::alone();
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seed = number("TANDEM_SOAK_SEED").unwrap_or_else(|| fastrand::u64(..));
    let minutes = number("TANDEM_SOAK_MINUTES").expect("set TANDEM_SOAK_MINUTES to the duration");
    let (rounds, length) = (
        minutes.div_ceil(ROUND_MINUTES),
        Duration::from_mins(ROUND_MINUTES),
    );
    story.says(format_args!("seed {seed}"));
    let (mut soak, mut ledger, mut faults) = (Soak::start(seed), Ledger::default(), 0);
    for round in 1..=rounds {
        let writers = Writers::start(&format!("r{round}-"), &soak.services, 1, PACE);
        let begun = Instant::now();
        while begun.elapsed() < length {
            soak.fault(&story, &writers);
            soak.write_for_a_while(&writers);
            faults += 1;
        }
        ledger.merge(writers.finish().unwrap());
        let memory = soak.check(&ledger);
        story.says(format_args!(
            "round {round} after {} min: {faults} faults, {} acknowledged writes, none lost, equal digests, \
             largest instance {} MiB",
            story.elapsed().as_secs() / 60,
            ledger.acknowledged(),
            memory >> 20
        ));
    }
}

impl Soak {
    fn start(seed: u64) -> Self {
        let bj = Site::start("HubCluster", "members: [{name: a}, {name: b}, {name: c}]");
        let (tj, line) = (Site::pair(1), bj.line());
        bj.invite(&tj, &line, "");
        tj.wait_for("Streaming");
        let services = [(&bj, "a"), (&bj, "b"), (&bj, "c"), (&tj, "a"), (&tj, "b")];
        let services = services.map(|(site, name)| site.local.service(name).unwrap());
        Self {
            sites: [bj, tj],
            line,
            services: services.into(),
            random: Rng::with_seed(seed),
        }
    }

    /// Causes one fault, without waiting for the repair of the previous one.
    fn fault(&mut self, story: &Story, writers: &Writers) {
        let site = self.random.usize(..self.sites.len());
        let members = self.sites[site].local.report().unwrap().members;
        let victim = self.random.choice(&members).unwrap();
        let says = |what| story.says(format_args!("{what}: site {site}, {}", victim.name));
        // The runtime may have replaced the process in the meantime.
        let signal = |pid: Option<u32>, signal| pid.and_then(|pid| send(pid, signal).ok());
        match self.random.u8(..8) {
            0..3 => {
                says("kill");
                signal(victim.pid, Signal::KILL);
            }
            3 | 4 => {
                says("hang");
                signal(victim.pid, Signal::STOP);
                self.write_for_a_while(writers);
                signal(victim.pid, Signal::CONT);
            }
            5 => {
                says("kill with its whole group");
                for member in members.iter().filter(|one| one.slot == victim.slot) {
                    signal(member.pid, Signal::KILL);
                }
            }
            6 => {
                says("kill with the runtime");
                signal(victim.pid, Signal::KILL);
                self.sites[site].restart_runtime();
            }
            _ => {
                says("kill while the clusters are cut off from each other");
                self.line.cut();
                signal(victim.pid, Signal::KILL);
                self.write_for_a_while(writers);
                self.line.heal();
            }
        }
    }

    fn write_for_a_while(&mut self, writers: &Writers) {
        for _ in 0..40 {
            let pattern = self.random.choice(CONFLICTS).unwrap().chars();
            let line: String = pattern
                .map(|c| if c == '#' { self.random.digit(10) } else { c })
                .collect();
            let service = self.random.choice(&self.services).unwrap();
            // The master may be away, and the key may have another type.
            service.ask::<()>(&line.split(' ').collect::<Vec<_>>()).ok();
        }
        writers.wait_for_more(self.random.u64(50..1500)).unwrap();
    }

    /// Checks every instance, and returns the largest resident memory in bytes.
    fn check(&self, ledger: &Ledger) -> u64 {
        let mut instances = Vec::new();
        for site in &self.sites {
            site.local.wait_until_ready().unwrap();
            site.wait_for("Streaming");
            instances.extend(site.local.instances().unwrap());
        }
        wait_until_equal(&instances, HEAL_TIMEOUT).unwrap();
        ledger.check_all(&instances).unwrap();
        let memory = |one: &Instance| {
            one.info("memory").unwrap()["used_memory_rss"]
                .parse()
                .unwrap()
        };
        instances.iter().map(memory).max().unwrap()
    }
}
