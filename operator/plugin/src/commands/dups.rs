//! `kubectl tandem dups`: one line for each duplicated database in the namespace.

use kube::ResourceExt as _;
use serde::Serialize;
use tandem_api::Duplication;
use tandem_api::duplication::DatabaseStatus;
use tandem_operator_core::view;
use tandem_proto::status::duplication::Phase;

use super::status::print;
use crate::args::Dups;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::{is_stale, not_managed};
use crate::error::Error;

const HEAD: [&str; 11] = [
    "NAME",
    "SOURCE",
    "REMOTE",
    "DATABASE",
    "ID",
    "STATUS",
    "WRITER",
    "CONFIRMED",
    "PENDING",
    "LAG",
    "OBSERVED",
];

#[derive(Debug, Serialize)]
struct Row<'a> {
    name: String,
    resource: &'a str,
    remote: &'a str,
    #[serde(rename = "observedAt")]
    observed_at: &'a str,
    #[serde(flatten)]
    database: &'a DatabaseStatus,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Listing<'a> {
    databases: Vec<Row<'a>>,
    total: usize,
    unfinished: usize,
    /// Objects that are not ready, each with the reason.
    not_ready: Vec<String>,
    /// Objects whose status is out of date, or whose clusters have different users or functions.
    warnings: Vec<String>,
}

pub(crate) async fn run(cluster: &Cluster, options: &Dups) -> Result<(), Error> {
    let objects = cluster.duplications().await?;
    print(&list(&objects, options), options.output, render)?;
    let problems: Vec<String> = objects.iter().filter_map(problem).collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(Error::Duplications(problems.join(", ")))
}

/// Returns the name and the reason if a Duplication cannot be applied until the user corrects something.
fn problem(object: &Duplication) -> Option<String> {
    let reason = object.status.as_ref()?.condition("Ready")?.reason.as_str();
    matches!(
        reason,
        "NoSource" | "NoInvitation" | "InvalidSpecification" | "Refused"
    )
    .then(|| format!("{} ({reason})", object.name_any()))
}

fn list<'a>(objects: &'a [Duplication], options: &Dups) -> Listing<'a> {
    let mut listing = Listing::default();
    for object in objects {
        let (name, status) = (object.name_any(), object.status.as_ref());
        match status.and_then(|status| status.condition("Ready")) {
            Some(ready) if ready.status == tandem_api::ConditionStatus::True => {}
            Some(ready) => listing.not_ready.push(format!("{name}: {}", ready.message)),
            None => listing.not_ready.push(format!("{name}: no status yet")),
        }
        let observed_at = status.map_or("", |status| &status.observed_at);
        let is_stale = is_stale(observed_at);
        if is_stale {
            let warning = not_managed(observed_at);
            listing.warnings.push(format!("{name}: {warning}"));
        }
        let differ = status.and_then(|status| status.condition("DefinitionsDiffer"));
        if let Some(differ) = differ.filter(|it| it.status == tandem_api::ConditionStatus::True) {
            listing.warnings.push(format!("{name}: {}", differ.message));
        }
        for database in status.into_iter().flat_map(|status| &status.databases) {
            let is_unfinished = is_stale
                || database.status != Phase::Log.as_str()
                || database.pending > options.gap;
            listing.total += 1;
            listing.unfinished += usize::from(is_unfinished);
            if is_unfinished || !options.unfinished {
                listing.databases.push(Row {
                    name: name.clone(),
                    resource: &object.spec.source.name,
                    remote: &object.spec.remote.name,
                    observed_at,
                    database,
                });
            }
        }
    }
    listing
}

fn render(listing: &Listing<'_>) -> String {
    let mut rows = vec![HEAD.map(String::from).to_vec()];
    rows.extend(listing.databases.iter().map(|row| {
        let database = row.database;
        vec![
            row.name.clone(),
            row.resource.into(),
            row.remote.into(),
            format!("{}->{}", database.source, database.target),
            database.dup_id.to_string(),
            database.status.clone(),
            database.writer.clone(),
            database
                .confirmed
                .map_or("-".into(), |count| count.to_string()),
            database.pending.to_string(),
            format!("{}s", database.lag_seconds),
            row.observed_at.into(),
        ]
    }));
    let totals = format!("{} of {} unfinished", listing.unfinished, listing.total);
    let mut lines = vec![view::align(&rows), totals];
    lines.extend_from_slice(&listing.not_ready);
    lines.extend_from_slice(&listing.warnings);
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::args::Output;

    #[test]
    fn a_status_that_no_operator_renews_has_a_warning_and_counts_as_unfinished() {
        let object = json!({
            "metadata": {"name": "d"},
            "spec": {"source": {"kind": "DoubleMaster", "name": "dm"}, "remote": {"name": "tj", "secretName": "s"}},
            "status": {"observedAt": "2020-01-01T00:00:00.000Z", "databases": [{"status": "DS_LOG"}]},
        });
        let objects = [serde_json::from_value(object).unwrap()];
        let options = Dups {
            gap: 0,
            unfinished: false,
            output: Output::Table,
        };
        let text = render(&list(&objects, &options));
        for part in [
            "OBSERVED\n",
            "\n1 of 1 unfinished\n",
            "\nd: NOT MANAGED since 2020-01-01T00:00:00.000Z: ",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn a_database_is_unfinished_beyond_the_gap_or_before_the_log_phase() {
        let database = |source: u32, status: &str, pending: u64| json!({"source": source, "status": status, "pending": pending});
        let object = json!({
            "metadata": {"name": "d"},
            "spec": {"source": {"kind": "DoubleMaster", "name": "dm"}, "remote": {"name": "tj", "secretName": "s"}},
            "status": {"databases": [database(0, "DS_LOG", 5), database(1, "DS_LOG", 6), database(2, "DS_APP", 0)]},
        });
        let objects = [serde_json::from_value(object).unwrap()];
        let options = Dups {
            gap: 5,
            unfinished: true,
            output: Output::Table,
        };
        let listing = list(&objects, &options);
        assert!(
            listing
                .databases
                .iter()
                .map(|row| row.database.source)
                .eq([1, 2])
        );
        assert!(render(&listing).contains("\n2 of 3 unfinished\n"));
    }
}
