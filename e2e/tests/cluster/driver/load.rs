//! One slow writer for each Service, and all writes that were acknowledged in a seed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use tandem_e2e::cluster::{timeout_factor, wait_until};
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_e2e::driver::modules;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::{Instance, Ledger, Writers};

use super::world::World;

/// Returns the pace of the writers. On a busy machine they write less, but are no more patient.
fn pace() -> Pace {
    Pace {
        pause: Duration::from_millis(20) * timeout_factor(),
        timeout: Duration::from_secs(3),
    }
}

#[derive(Default)]
pub(super) struct Load {
    /// The running writers, each with the tag of its keys.
    writers: Vec<(String, Writers)>,
    started_count: usize,
    /// The writes of the stopped writers, by tag.
    ledgers: BTreeMap<String, Ledger>,
}

impl Load {
    /// Starts writers, in addition to those that run.
    pub(super) fn start(&mut self, world: &World) -> Result<()> {
        for copies in world.copies()? {
            for entrance in copies.entrances {
                self.start_one(entrance, &copies.tag);
            }
        }
        self.wait_for_more()
    }

    /// Starts one more writer, without waiting until it is served.
    pub(super) fn start_one(&mut self, entrance: Instance, tag: &str) {
        self.started_count += 1;
        let name = format!("{tag}n{}-", self.started_count);
        let writers = Writers::start(&name, &[entrance], 1, pace());
        self.writers.push((tag.to_owned(), writers));
    }

    /// Waits until every writer is served.
    pub(super) fn wait_for_more(&self) -> Result<()> {
        self.writers
            .iter()
            .try_for_each(|(_, it)| it.wait_for_more(15))
    }

    /// Stops the writers, and returns the number of their writes that were refused or not answered.
    pub(super) fn stop(&mut self, world: &World) -> Result<u64> {
        let mut failed = 0;
        for (tag, writers) in self.writers.drain(..) {
            let ledger = writers.finish()?;
            world.evidence.note(format_args!(
                "  writer: {} acknowledged, longest wait {:.1?}, {} failed {:?}",
                ledger.acknowledged(),
                ledger.longest_gap(),
                ledger.unanswered(),
                ledger.failures()
            ));
            failed += ledger.unanswered();
            self.ledgers.entry(tag).or_default().merge(ledger);
        }
        Ok(failed)
    }

    /// Fails unless every instance has the writes of all rounds. It tries again, because the operator may be moving
    /// an instance.
    pub(super) fn check(&self, world: &World, last_round: usize) -> Result<()> {
        wait_until("all instances have all writes", REPORT_LIMIT, || {
            for copies in world.copies()? {
                for instance in copies.instances {
                    self.ledgers[&copies.tag].check(instance)?;
                    modules::check(instance, &copies.tag, last_round)?;
                }
            }
            Ok(())
        })
    }
}
