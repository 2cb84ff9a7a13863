//! The reference pages list exactly the events and resource fields that exist.

use std::collections::BTreeSet;

use serde_json::Value;

use super::files::{between, documents, object, read};

const EVENTS: &str = "docs/reference/events.md";

/// Names between `enum Reason {` and its end.
fn reasons() -> Vec<String> {
    let source = read("operator/plan/src/events.rs");
    between(&source, "pub enum Reason {", "\n}")
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .map(|line| line.trim_end_matches(',').to_string())
        .collect()
}

/// Splits each table row into the first name of its first cell and the remaining text.
fn rows(page: &str) -> Vec<(String, String)> {
    page.lines()
        .filter_map(|line| line.strip_prefix("| `"))
        .filter_map(|line| line.split_once('`'))
        .map(|(name, rest)| (name.to_string(), rest.to_string()))
        .collect()
}

#[test]
fn the_reference_lists_every_event_and_no_other() {
    let mut known = reasons();
    let page = read(EVENTS);
    let mut listed: Vec<String> = rows(&page).into_iter().map(|(name, _)| name).collect();
    assert!(known.len() > 10, "{known:?}");
    known.sort();
    listed.sort();
    assert_eq!(listed, known);
}

/// Reasons that `fn severity` lists before `=> Severity::Warning`.
fn warnings() -> Vec<String> {
    let source = read("operator/plan/src/events.rs");
    between(&source, "match self {", "=> Severity::Warning")
        .split('|')
        .map(|word| word.trim().trim_start_matches("Self::").to_string())
        .collect()
}

#[test]
fn the_reference_gives_the_type_of_each_event() {
    let warnings = warnings();
    for (name, rest) in rows(&read(EVENTS)) {
        let wanted = if warnings.contains(&name) {
            "Warning"
        } else {
            "Normal"
        };
        let cell = rest.split('|').nth(1).unwrap_or_default().trim();
        assert_eq!(cell, wanted, "{name}");
    }
}

/// Fields whose contents Kubernetes documents. The reference lists only the field.
const OPAQUE: &[&str] = &[
    ".extras.env",
    ".extras.sidecars",
    ".extras.volumes",
    ".networkPolicy.clients",
    ".networkPolicy.duplicationFrom",
    ".networkPolicy.metricsFrom",
    ".scheduling.affinity",
    ".scheduling.topologySpread",
    ".scheduling.tolerations",
    ".scheduling.imagePullSecrets",
];

/// Paths of all fields below `schema`, such as `storage.size`.
fn fields(schema: &Value, prefix: &str, found: &mut Vec<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{prefix}{name}");
        found.push(path.clone());
        if OPAQUE.iter().any(|opaque| path.ends_with(opaque)) {
            continue;
        }
        fields(field, &format!("{path}."), found);
        fields(&field["items"], &format!("{path}[]."), found);
    }
}

/// Fields of a generated definition.
fn fields_of(plural: &str) -> Vec<String> {
    let definitions = documents(&read(&format!("crds/{plural}.yaml")));
    let name = format!("{plural}.tandem.dev");
    let crd = object(&definitions, "CustomResourceDefinition", &name);
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut known = Vec::new();
    fields(&schema["spec"], "spec.", &mut known);
    fields(&schema["status"], "status.", &mut known);
    assert!(known.len() > 30, "{known:?}");
    known
}

/// Fields whose contents are the same as those of another field, and are listed only there.
const SAME_CONTENTS: &[(&str, &str)] = &[
    ("spec.backup.resources.", "spec.resources."),
    ("spec.backup.scheduling.", "spec.scheduling."),
    ("spec.hub.resources.", "spec.resources."),
    ("spec.hub.scheduling.", "spec.scheduling."),
    ("spec.hub.storage.", "spec.storage."),
    ("spec.members[].scheduling.", "spec.scheduling."),
    ("spec.members[].service.", "spec.services.rw."),
    ("spec.services.a.", "spec.services.rw."),
    ("spec.services.b.", "spec.services.rw."),
    ("spec.services.duplication.", "spec.services.rw."),
    ("spec.services.ro.", "spec.services.rw."),
    ("status.lastFailure.", "status.lastFailover."),
];

/// Returns the fields in the first cells of a page, with their parents. `.name` is a sibling of the first field.
fn listed_in(page: &str) -> BTreeSet<String> {
    let mut listed = BTreeSet::new();
    for (first, rest) in rows(page) {
        if !first.starts_with("spec.") && !first.starts_with("status.") {
            continue;
        }
        let (parent, _) = first.rsplit_once('.').unwrap();
        let (cell, _) = rest.split_once('|').unwrap();
        let siblings = cell.split('`').skip(1).step_by(2);
        listed.extend(siblings.map(|name| format!("{parent}{name}")));
        let parents = first.match_indices('.').skip(1).map(|(at, _)| &first[..at]);
        listed.extend(parents.map(|path| path.trim_end_matches("[]").to_owned()));
        listed.insert(first);
    }
    listed
}

/// Asserts that `page` lists only `known` fields, and that it lists all of them except those in `elsewhere`.
fn assert_lists(page: &str, known: &[String], elsewhere: &BTreeSet<String>) {
    let listed = listed_in(&read(page));
    let is_listed = |name: &str| listed.contains(name) || elsewhere.contains(name);
    let is_missing = |name: &&String| {
        let mut aliases = SAME_CONTENTS.iter();
        let alias =
            aliases.find_map(|(from, to)| Some(format!("{to}{}", name.strip_prefix(from)?)));
        !is_listed(alias.as_deref().unwrap_or(name))
    };
    let missing: Vec<&String> = known.iter().filter(is_missing).collect();
    let unknown: Vec<&String> = listed.iter().filter(|name| !known.contains(name)).collect();
    assert!(missing.is_empty(), "{page} lacks {missing:#?}");
    assert!(
        unknown.is_empty(),
        "{page} has {unknown:#?}, which do not exist"
    );
}

/// The page that lists the fields which a `DoubleMaster` and a `HubCluster` share with a `SingleMaster`.
const SINGLE_MASTER: &str = "docs/reference/singlemaster.md";

#[test]
fn a_row_lists_its_fields_and_their_parents() {
    let listed = listed_in("| `spec.a[].b`, `.c` | Like `.d` |\n| `Ready` | A condition |");
    assert_eq!(
        Vec::from_iter(listed),
        ["spec.a", "spec.a[].b", "spec.a[].c"]
    );
}

#[test]
fn the_reference_lists_every_field_of_a_single_master_and_no_other() {
    assert_lists(SINGLE_MASTER, &fields_of("singlemasters"), &BTreeSet::new());
}

#[test]
fn the_reference_lists_every_field_that_a_hub_cluster_adds_and_no_other() {
    let shared = listed_in(&read(SINGLE_MASTER));
    let known = fields_of("hubclusters");
    assert_lists("docs/reference/hubcluster.md", &known, &shared);
}

#[test]
fn the_reference_lists_every_field_that_a_double_master_adds_and_no_other() {
    let shared = listed_in(&read(SINGLE_MASTER));
    let known = fields_of("doublemasters");
    assert_lists("docs/reference/doublemaster.md", &known, &shared);
}

#[test]
fn the_reference_lists_every_field_of_a_duplication_and_no_other() {
    let mut known = fields_of("duplications");
    known.retain(|name| !name.starts_with("status.conditions[]."));
    assert_lists("docs/reference/duplication.md", &known, &BTreeSet::new());
}
