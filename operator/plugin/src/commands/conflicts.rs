//! `kubectl tandem conflicts`: lists the writes that merges have overruled, from the journals of all instances.

use std::fmt::Write as _;

use futures::future::join_all;
use tandem_operator_core::error::BoxError;
use tandem_operator_core::instance_client::Access;
use tandem_operator_core::tools::conflicts::{Entry, Listing, Masters, Reading, Selection, Side};
use tandem_operator_core::view;

use super::{sharded, status};
use crate::args::Conflicts;
use crate::cluster::api::{Cluster, status_of};
use crate::cluster::tunnel::Tunnel;
use crate::error::Error;

const COLUMNS: [&str; 10] = [
    "WRITTEN", "DB", "KEY", "FIELD", "LOST", "ON", "WON", "ON", "RULE", "COUNT",
];
/// Number of characters of a key, field or value that the table shows.
const CELL_CHARS_MAX: usize = 48;

/// Prints the entries that can be read, and then fails if a journal could not be.
pub(crate) async fn run(cluster: &Cluster, options: &Conflicts) -> Result<(), Error> {
    let selection = Selection {
        pattern: &options.pattern,
        limit: options.limit.get(),
        timeout: options.timeout,
    };
    let mut readings = Vec::new();
    for part in sharded::parts(cluster, &options.name).await? {
        match instances(cluster, &part).await {
            Ok((names, masters, access)) => {
                let asked = names
                    .iter()
                    .map(|name| read(cluster, name, &access, selection, &masters));
                let answers = join_all(asked).await;
                readings.extend(names.into_iter().zip(answers));
            }
            Err(error) if part == options.name => return Err(error),
            Err(error) => readings.push((part, Err(BoxError::from(error)))),
        }
    }
    if readings.is_empty() {
        return Err(Error::NoStatus(options.name.clone()));
    }
    let listing = Listing::join(readings, selection.limit);
    status::print(&listing, options.output, render)?;
    listing
        .unread
        .is_empty()
        .then_some(())
        .ok_or(Error::JournalsUnread)
}

/// Returns the names of the instances and of the masters of a resource, and its credentials.
async fn instances(cluster: &Cluster, name: &str) -> Result<(Vec<String>, Masters, Access), Error> {
    let resource = cluster.resource(name).await?;
    let status = status_of(&resource)?;
    let members = &status.members;
    if members.is_empty() {
        return Err(Error::invalid(
            format!("`{name}` has no instances"),
            "`kubectl tandem explain` shows why",
        ));
    }
    let names = members.iter().map(|member| member.name.clone()).collect();
    let masters = Masters::of(name, &status.groups);
    Ok((names, masters, cluster.access(&resource).await?))
}

async fn read(
    cluster: &Cluster,
    instance: &str,
    access: &Access,
    selection: Selection<'_>,
    masters: &Masters,
) -> Result<Reading, BoxError> {
    let mut tunnel = Tunnel::open(&cluster.pods(), instance, access).await?;
    selection.read(&mut tunnel.connection, masters).await
}

fn render(listing: &Listing) -> String {
    let mut text = if listing.conflicts.is_empty() {
        "no entries found\n".to_owned()
    } else {
        let mut rows = vec![COLUMNS.map(String::from).to_vec()];
        rows.extend(listing.conflicts.iter().map(row));
        view::align(&rows)
    };
    if listing.has_more {
        text.push_str("there are more entries; raise --limit or use --match\n");
    }
    for (name, count) in listing.dropped.iter().filter(|(_, count)| **count > 0) {
        let _ = writeln!(text, "{name} has dropped {count} writes from its journal");
    }
    for (name, reason) in &listing.unread {
        let _ = writeln!(text, "{name} did not answer: {reason}");
    }
    text
}

fn row(entry: &Entry) -> Vec<String> {
    vec![
        entry.loser.time.clone(),
        entry.database.to_string(),
        quote(&entry.key),
        entry.field.as_deref().map_or_else(|| "-".into(), quote),
        value(&entry.loser),
        master(&entry.loser),
        value(&entry.winner),
        master(&entry.winner),
        entry.rule.into(),
        entry.count.to_string(),
    ]
}

fn master(side: &Side) -> String {
    match &side.master {
        Some(name) => format!("{name}/{}", side.epoch),
        None => format!("{}/{}", side.server_id, side.epoch),
    }
}

fn value(side: &Side) -> String {
    match &side.value {
        Some(text) => quote(text),
        None if side.is_removal => "(removal)".into(),
        None => "-".into(),
    }
}

fn quote(text: &str) -> String {
    let rest = if text.chars().count() > CELL_CHARS_MAX {
        "..."
    } else {
        ""
    };
    format!("\"{text:.CELL_CHARS_MAX$}\"{rest}")
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::GroupStatus;
    use tandem_proto::conflict::{Conflict, Excerpt, Rule, Write};
    use tandem_proto::{Epoch, ServerId};

    use super::*;

    #[test]
    fn the_table_escapes_data_and_names_its_gaps() {
        let write = |server_id, value| Write {
            server_id: ServerId(server_id),
            epoch: Epoch(3),
            incarnation: 1,
            sequence: 1,
            time_ms: 0,
            value,
        };
        let conflict = Conflict {
            database: 0,
            key: b"\x1b[J".to_vec(),
            field: None,
            rule: Rule::WriteOverRemoval,
            loser: write(1, None),
            winner: write(2, Some(Excerpt::of(b"\xff\n"))),
            count: 12,
        };
        let group = GroupStatus {
            name: "a".into(),
            server_id: 1,
            ..GroupStatus::default()
        };
        let listing = Listing {
            conflicts: vec![Entry::of(&conflict, &Masters::of("dm", &[group]))],
            has_more: true,
            dropped: [("dm-a-0".to_owned(), 0), ("dm-a-1".to_owned(), 7)].into(),
            unread: [("dm-b-0".to_owned(), "refused".to_owned())].into(),
        };
        let wanted = [
            "WRITTEN                   DB  KEY       FIELD  LOST       ON      WON       ON   RULE                COUNT",
            r#"1970-01-01T00:00:00.000Z  0   "\x1b[J"  -      (removal)  dm-a/3  "\xff\n"  2/3  write-over-removal  12"#,
            "there are more entries; raise --limit or use --match",
            "dm-a-1 has dropped 7 writes from its journal",
            "dm-b-0 did not answer: refused",
        ];
        assert_eq!(render(&listing).lines().collect::<Vec<_>>(), wanted);
    }

    #[test]
    fn a_long_key_is_cut_and_marked() {
        let kept = "k".repeat(CELL_CHARS_MAX);
        assert_eq!(quote(&kept), format!("\"{kept}\""));
        assert_eq!(quote(&"k".repeat(100_000)), format!("\"{kept}\"..."));
        let wide = "ä".repeat(CELL_CHARS_MAX);
        assert_eq!(quote(&wide), format!("\"{wide}\""));
    }
}
