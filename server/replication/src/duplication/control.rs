//! The control connection between two gateways. Both sides do the same: they send the summaries that
//! have changed, the contents of the databases that they share, and their [definitions](super::definitions).

use super::definitions::{Notices, Sent};
use super::gateway::Gateway;
use super::tunnel;
use super::tunnel::Line;
use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tandem_instance::base::machine::uptime_ms;
use tandem_link::duplication::{Holdings, Summary};
use tandem_proto::status::LevelStatus;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::task::block_in_place;

/// Longest interval between reports.
pub(super) const REPORT_PERIOD: Duration = Duration::from_millis(200);
/// Time without a report after which the other gateway counts as lost.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a refused gateway has to read the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between corrections of the local summary. Without it, two gateways of one cluster would overwrite each
/// other in a tight loop.
const CORRECTION_PERIOD: Duration = Duration::from_secs(1);
pub(super) const REPORT_BYTES_MAX: usize = 16 << 20;

/// A message, as JSON. Unknown fields are ignored, so clusters can be upgraded one at a time.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    summaries: Vec<Summary>,
    holdings: Holdings,
    /// Whether each holding that the last report had, too, is [abridged](tandem_link::duplication::Holding::abridge).
    is_abridged: bool,
    /// The [level](tandem_instance::level) of the sender. Release 0.3.0 sends none.
    level: Option<LevelStatus>,
    /// Always 0. Release 0.3.0 takes its absence for the sign of an older release.
    #[serde(skip_deserializing)]
    upgrade_ms: u64,
    /// Absent only before release 0.3.0.
    definitions: Option<Notices>,
    /// Why the sender ends the connection.
    refusal: Option<String>,
}

/// Runs until the connection fails or one side refuses the other.
pub(super) async fn run(gateway: &Gateway, remote: &str, line: Line) -> Result<()> {
    let (mut reading, mut writing) = tokio::io::split(line);
    let reads_changes = AtomicBool::new(false);
    let reason = tokio::select! {
        ended = send_reports(gateway, remote, &reads_changes, &mut writing) => return ended,
        reason = receive_reports(gateway, remote, &reads_changes, &mut reading) => reason?,
    };
    let report = Report {
        refusal: Some(reason.clone()),
        ..Report::default()
    };
    drop(tunnel::send(&mut writing, &serde_json::to_vec(&report)?, REFUSAL_TIMEOUT).await);
    // Closing a socket with unread data would reset the connection and discard the reason.
    let mut sink = tokio::io::sink();
    drop(tokio::time::timeout(REFUSAL_TIMEOUT, tokio::io::copy(&mut reading, &mut sink)).await);
    bail!(reason)
}

async fn send_reports(
    gateway: &Gateway,
    remote: &str,
    reads_changes: &AtomicBool,
    line: &mut WriteHalf<Line>,
) -> Result<()> {
    let mut plan = gateway.plan.subscribe();
    let mut sent = BTreeMap::new();
    let mut sent_definitions = Sent::new();
    let mut sent_holdings = Holdings::new();
    loop {
        let catalog = gateway.shared.instance.catalog.known();
        let notices = gateway
            .definitions
            .notices(&catalog, remote, &mut sent_definitions);
        let mut report = Report {
            holdings: gateway.facts().own,
            level: Some(gateway.shared.instance.level.status(uptime_ms())),
            definitions: Some(notices),
            ..Report::default()
        };
        report
            .holdings
            .retain(|database, _| catalog.shares(*database, remote));
        let before = std::mem::replace(&mut sent_holdings, report.holdings.clone());
        report.is_abridged = reads_changes.load(Ordering::Relaxed);
        for (database, holding) in report.holdings.iter_mut().filter(|_| report.is_abridged) {
            before.get(database).inspect(|it| holding.abridge(it));
        }
        for summary in catalog.summaries.values() {
            if sent.insert(summary.name.clone(), summary.version) != Some(summary.version) {
                report.summaries.push(summary.clone());
            }
        }
        tunnel::send(line, &serde_json::to_vec(&report)?, REPORT_TIMEOUT).await?;
        drop(tokio::time::timeout(REPORT_PERIOD, plan.changed()).await);
    }
}

/// Returns the reason if this side refuses the other.
async fn receive_reports(
    gateway: &Gateway,
    remote: &str,
    reads_changes: &AtomicBool,
    line: &mut ReadHalf<Line>,
) -> Result<String> {
    let mut summaries: Vec<Summary> = Vec::new();
    let mut holdings: Option<Arc<Holdings>> = None;
    let mut next_correction = Instant::now();
    loop {
        let payload = tunnel::receive(line, REPORT_BYTES_MAX, REPORT_TIMEOUT).await?;
        let mut report: Report = serde_json::from_slice(&payload)?;
        if let Some(reason) = report.refusal {
            bail!(
                "{remote} refuses: {:.500}",
                reason.replace(char::is_control, " ")
            );
        }
        let Some(definitions) = report.definitions else {
            return Ok(format!(
                "{remote} runs a release before 0.3.0; upgrade it, one release at a time"
            ));
        };
        reads_changes.store(report.level.is_some(), Ordering::Relaxed);
        if let Some(before) = holdings.as_ref().filter(|_| report.is_abridged) {
            for (database, holding) in &mut report.holdings {
                before.get(database).inspect(|it| holding.restore(it));
            }
        }
        let level = &gateway.shared.instance.level;
        level.note_site(
            format!("cluster {remote}"),
            report.level.as_ref(),
            uptime_ms(),
        );
        // All are kept, because a late write of a former gateway can replace a stored one.
        summaries.retain(|old| report.summaries.iter().all(|new| new.name != old.name));
        summaries.extend(report.summaries);
        let facts = gateway.facts();
        let (name, corrects) = (
            gateway.plan.borrow().name.clone(),
            Instant::now() >= next_correction,
        );
        if corrects {
            next_correction = Instant::now() + CORRECTION_PERIOD;
        }
        let due = summaries.iter().filter(|one| corrects || one.name != name);
        let stored = block_in_place(|| gateway.change(|all| all.receive(remote, due, &facts)));
        if let Err(reason) = stored? {
            return Ok(reason);
        }
        gateway.definitions.hear(remote, definitions);
        let latest = Arc::new(report.holdings);
        gateway.note_report(remote, &latest);
        if holdings.replace(latest).is_none() {
            if facts.remotes.contains_key(remote) {
                tracing::warn!(remote, "a second gateway of a remote cluster has connected");
            } else {
                tracing::info!(remote, "remote cluster connected");
            }
        }
    }
}
