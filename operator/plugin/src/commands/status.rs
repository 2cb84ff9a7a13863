//! `kubectl tandem status`: the table of `tandem status`, followed by the claims.

use std::fmt::Write as _;

use serde::Serialize;
use tandem_operator_core::resource::yaml;
use tandem_operator_core::view;

use super::sharded::Overview;
use crate::args::Output;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

pub(crate) async fn run(cluster: &Cluster, name: &str, output: Output) -> Result<(), Error> {
    if let Some(object) = cluster.sharded(name).await? {
        let overview = Overview::take(cluster, &object).await?;
        return print(&overview, output, Overview::render);
    }
    let snapshot = Snapshot::take_with_operator(cluster, name).await?;
    print(&snapshot, output, render)
}

/// Prints a value in the chosen format. `render` makes its table.
pub(super) fn print<T: Serialize>(
    value: &T,
    output: Output,
    render: impl FnOnce(&T) -> String,
) -> Result<(), Error> {
    view::put(&match output {
        Output::Table => render(value),
        Output::Json => serde_json::to_string_pretty(value).map_err(Error::Json)? + "\n",
        Output::Yaml => yaml::to_string(value).map_err(Error::Yaml)?,
    });
    Ok(())
}

/// Renders a headline, the table, and one line per claim.
fn render(snapshot: &Snapshot) -> String {
    let mut text = snapshot.warning().unwrap_or_default();
    let _ = write!(
        text,
        "{} in namespace {}, as of {}",
        snapshot.name, snapshot.namespace, snapshot.status.observed_at
    );
    if snapshot.status.observed_generation < snapshot.generation {
        let _ = write!(
            text,
            "; the operator has not processed generation {} yet, this status is for {}",
            snapshot.generation, snapshot.status.observed_generation
        );
    }
    if snapshot.pause {
        text.push_str("; paused: the operator only observes");
    }
    text.push('\n');
    text.push_str(&view::render(&snapshot.status));
    for claim in &snapshot.claims {
        let _ = writeln!(
            text,
            "group {}: claimed by {}, epoch {}",
            claim.slot, claim.instance, claim.epoch
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::{FleetStatus, MemberStatus};
    use tandem_proto::Epoch;

    use super::*;
    use crate::cluster::snapshot::ClaimSnapshot;

    fn snapshot() -> Snapshot {
        Snapshot {
            name: "demo".into(),
            namespace: "prod".into(),
            generation: 3,
            replicas_per_master: Some(1),
            status: FleetStatus {
                observed_generation: 3,
                observed_at: "2026-11-21T11:43:59.123Z".into(),
                members: vec![MemberStatus {
                    name: "demo-a-0".into(),
                    slot: "a".into(),
                    role: "double_master".into(),
                    server_id: 1,
                    epoch: 2,
                    ..MemberStatus::default()
                }],
                ..FleetStatus::default()
            },
            claims: vec![ClaimSnapshot {
                slot: "a".into(),
                instance: "demo-a-0".into(),
                epoch: Epoch(2),
            }],
            ..Snapshot::default()
        }
    }

    #[test]
    fn the_output_has_the_members_and_the_claims() {
        let text = render(&snapshot());
        let head = "demo in namespace prod, as of 2026-11-21T11:43:59.123Z\nINSTANCE";
        assert!(text.starts_with(head), "{text}");
        assert!(text.contains("demo-a-0"), "{text}");
        assert!(
            text.ends_with("group a: claimed by demo-a-0, epoch 2\n"),
            "{text}"
        );
    }

    #[test]
    fn a_missing_operator_is_reported_first() {
        let mut snapshot = snapshot();
        snapshot.status.operator_lease = Some("tandem-system/tandem".into());
        snapshot.no_operator_since = Some("2026-11-21T11:44:01Z".into());
        let text = render(&snapshot);
        let expected = "NO OPERATOR HAS BEEN RUNNING since 2026-11-21T11:44:01Z: only a quorum that \
                      elects fails over. The status below is from 2026-11-21T11:43:59.123Z.\n`kubectl -n \
                      tandem-system get pods`";
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn a_stale_status_and_a_pause_are_in_the_headline() {
        let mut snapshot = snapshot();
        snapshot.generation = 5;
        snapshot.pause = true;
        let text = render(&snapshot);
        let head = text.lines().next().unwrap_or_default();
        assert!(
            head.contains("has not processed generation 5 yet, this status is for 3"),
            "{head}"
        );
        assert!(head.contains("paused"), "{head}");
    }
}
