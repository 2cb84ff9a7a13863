//! Metrics of quorum mode.

use super::exposition::{Page, read};
use std::fmt::Result;
use tandem_instance::Instance;
use tandem_proto::status::quorum::ElectionMode;

pub(super) fn write(instance: &Instance, page: &mut Page<'_>) -> Result {
    let quorum = instance.quorum_status().unwrap_or_default();
    let leader = quorum.leader.unwrap_or_default();
    page.gauge(
        "tandem_quorum_voters",
        "Voters of the quorum that the instance leads.",
        leader.voters.current.len() as u64,
    )?;
    page.gauge(
        "tandem_quorum_voters_in_sync",
        "Voters of that quorum that have answered recently, including the primary.",
        leader.in_sync.len() as u64,
    )?;
    page.gauge(
        "tandem_quorum_elects",
        "Whether the voters replace a failed primary by themselves.",
        u32::from(
            quorum
                .charter
                .is_some_and(|it| it.mode == ElectionMode::Automatic),
        ),
    )?;
    page.gauge(
        "tandem_quorum_restored",
        "Whether the instance has started from an older copy of its volume.",
        u32::from(quorum.restored.is_some()),
    )?;
    page.counter(
        "tandem_quorum_candidacies",
        "Elections in which the instance has stood.",
        read(&instance.elections.stood),
    )?;
    page.counter(
        "tandem_quorum_elections_won",
        "Elections that the instance has won.",
        read(&instance.elections.won),
    )
}
