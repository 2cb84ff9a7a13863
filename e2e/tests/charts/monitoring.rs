//! Alerts have runbooks, and alerts and dashboard use metrics that exist.

use std::collections::BTreeSet;

use serde_json::Value;

use super::files::{documents, object, of_kind, read};
use super::helm;

pub(crate) const ALERTS: &str = "charts/tandem/files/alerts.yaml";
pub(crate) const DASHBOARD: &str = "charts/tandem/files/dashboard.json";
const RUNBOOKS: &str = "docs/operations/runbooks.md";

/// Words that begin with `tandem_` and are metrics, without the suffixes that a histogram adds.
fn metrics_in(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(|word| word.starts_with("tandem_"))
        .map(|word| word.trim_end_matches("_bucket").to_string())
        .collect()
}

/// Names in the first cells of docs/reference/metrics.md, and those that the operator registers.
fn known() -> BTreeSet<String> {
    let mut known = BTreeSet::new();
    for line in read("docs/reference/metrics.md")
        .lines()
        .filter(|line| line.starts_with("| `tandem_"))
    {
        let cell = line.split('|').nth(1).unwrap_or_default();
        known.extend(metrics_in(cell));
    }
    let source = read("operator/kubernetes/src/controller/metrics.rs");
    let (source, _) = source.split_once("#[cfg(test)]").unwrap();
    let table = source
        .split("const CLUSTER_GAUGES")
        .nth(1)
        .and_then(|it| it.split("\n];").next());
    let names = table.unwrap().split('"').skip(1).step_by(4);
    known.extend(names.map(|name| format!("tandem_operator_{name}")));
    for (call, suffix) in [("register(", ""), ("register_with_unit(", "_seconds")] {
        for part in source.split(call).skip(1) {
            let name = part
                .trim_start()
                .strip_prefix('"')
                .and_then(|rest| rest.split_once('"'));
            let Some((name, rest)) = name else { continue };
            let of_this = rest.split(");").next().unwrap_or_default();
            let field = of_this.split("self.").nth(1).unwrap_or_default();
            let field = field
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .next();
            let declared = format!("{}: Family<", field.unwrap_or_default());
            let is_counter = source
                .lines()
                .any(|line| line.trim().starts_with(&declared) && line.contains("Counter>"));
            let total = if is_counter { "_total" } else { "" };
            known.insert(format!("tandem_operator_{name}{suffix}{total}"));
        }
    }
    known
}

pub(crate) fn alerts() -> Vec<Value> {
    let groups = documents(&read(ALERTS)).remove(0);
    let groups = groups["groups"].as_array().unwrap().clone();
    groups
        .iter()
        .flat_map(|group| group["rules"].as_array().unwrap().clone())
        .collect()
}

#[test]
fn known_metrics_include_those_of_server_and_operator() {
    let known = known();
    for name in [
        "tandem_keys",
        "tandem_network_output_bytes_total",
        "tandem_operator_failovers_total",
        "tandem_operator_failover_phase_seconds",
        "tandem_operator_topology_ready",
        "tandem_operator_leader",
    ] {
        assert!(known.contains(name), "{name} is not in {known:#?}");
    }
}

#[test]
fn every_alert_has_a_runbook_and_every_runbook_an_alert() {
    let page = read(RUNBOOKS);
    let sections: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("## "))
        .collect();
    let alerts = alerts();
    let names: Vec<&str> = alerts
        .iter()
        .map(|alert| alert["alert"].as_str().unwrap())
        .collect();
    assert!(names.len() > 10, "{names:?}");
    assert_eq!(sections, names, "the same, in the same order");
    for alert in &alerts {
        let name = alert["alert"].as_str().unwrap();
        let wanted = format!("RUNBOOKS#{}", name.to_lowercase());
        assert_eq!(alert["annotations"]["runbook_url"], wanted);
        let severity = alert["labels"]["severity"].as_str().unwrap();
        assert!(
            ["critical", "warning", "info"].contains(&severity),
            "{name}"
        );
        let section = page.split(&format!("## {name}\n")).nth(1).unwrap();
        let section = section.split("\n## ").next().unwrap();
        for part in ["**Means.**", "**Do.**"] {
            assert!(section.contains(part), "{name} does not say {part}");
        }
    }
}

#[test]
fn alerts_and_dashboard_use_metrics_that_exist() {
    let known = known();
    for path in [ALERTS, DASHBOARD] {
        let used = metrics_in(&read(path));
        assert!(used.len() > 5, "{path}: {used:?}");
        let unknown: Vec<&String> = used.difference(&known).collect();
        assert!(
            unknown.is_empty(),
            "{path} uses {unknown:?}, which no program exports"
        );
    }
}

#[test]
fn causes_that_alerts_exclude_exist() {
    let source = read("operator/plan/src/detection/cause.rs");
    for alert in alerts() {
        let expression = alert["expr"].as_str().unwrap();
        for part in expression.split("cause!~\"").skip(1) {
            for cause in part.split('"').next().unwrap().split('|') {
                let words = cause
                    .split('_')
                    .map(|word| word[..1].to_uppercase() + &word[1..]);
                let variant = format!("    {}", words.collect::<String>());
                let is_cause = source.lines().any(|line| {
                    line.strip_prefix(&variant)
                        .is_some_and(|rest| rest.starts_with([' ', ',']))
                });
                assert!(is_cause || cause == "restarted", "{cause}");
            }
        }
    }
}

#[test]
fn panels_of_the_dashboard_are_distinct_and_do_not_overlap() {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    assert!(panels.len() > 15);
    let mut ids = BTreeSet::new();
    let mut taken = BTreeSet::new();
    for panel in panels {
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "{panel}");
        let at = |key: &str| panel["gridPos"][key].as_u64().unwrap();
        for x in at("x")..at("x") + at("w") {
            for y in at("y")..at("y") + at("h") {
                assert!(
                    x < 24 && taken.insert((x, y)),
                    "{} overlaps",
                    panel["title"]
                );
            }
        }
        let targets = panel["targets"].as_array();
        assert!(panel["type"] == "row" || targets.is_some_and(|targets| !targets.is_empty()));
    }
}

#[test]
#[ignore = "needs helm"]
fn the_chart_renders_rules_and_dashboard_as_they_are() {
    let words = [
        "--set",
        "prometheusRule.enabled=true,dashboard.enabled=true,podMonitor.enabled=true",
        "--set",
        "prometheusRule.runbooks=https://wiki.example/tandem",
    ];
    let rendered = helm::objects("charts/tandem", &words);
    let rules = of_kind(&rendered, "PrometheusRule");
    let first = &rules[0]["spec"]["groups"][0]["rules"][0];
    assert_eq!(
        first["annotations"]["runbook_url"],
        "https://wiki.example/tandem#tandemnotwritable"
    );
    assert_eq!(first["expr"], alerts()[0]["expr"]);
    let dashboard = of_kind(&rendered, "ConfigMap")[0]["data"]["tandem.json"]
        .as_str()
        .unwrap();
    let written: Value = serde_json::from_str(&read(DASHBOARD)).unwrap();
    assert_eq!(serde_json::from_str::<Value>(dashboard).unwrap(), written);
    assert_eq!(of_kind(&rendered, "PodMonitor").len(), 2);
}

#[test]
#[ignore = "needs helm"]
fn service_monitors_are_an_alternative_to_pod_monitors() {
    let enable = "--set=serviceMonitor.enabled=true";
    let rendered = helm::objects("charts/tandem", &[enable]);
    let service = object(&rendered, "Service", "tandem-metrics");
    let monitor = &object(&rendered, "ServiceMonitor", "tandem")["spec"];
    for (label, value) in monitor["selector"]["matchLabels"].as_object().unwrap() {
        assert_eq!(&service["metadata"]["labels"][label], value);
    }
    assert_eq!(
        monitor["endpoints"][0]["port"],
        service["spec"]["ports"][0]["name"]
    );
    assert_eq!(monitor["endpoints"][0]["honorLabels"], true);
    object(&rendered, "ServiceMonitor", "tandem-instances");
    let both = helm::refusal("charts/tandem", &[enable, "--set=podMonitor.enabled=true"]);
    assert!(both.contains("enable only one"), "{both}");
}

#[test]
#[ignore = "needs helm"]
fn only_the_alert_for_conflicts_is_off_by_default() {
    let missing = |values: &str| -> Vec<Value> {
        let rendered = helm::objects("charts/tandem", &["--set", values]);
        let spec = &object(&rendered, "PrometheusRule", "tandem")["spec"];
        let rules = spec["groups"][0]["rules"].as_array().unwrap();
        let names = alerts().into_iter().map(|alert| alert["alert"].clone());
        names
            .filter(|name| rules.iter().all(|rule| rule["alert"] != *name))
            .collect()
    };
    assert_eq!(
        missing("prometheusRule.enabled=true"),
        ["TandemWritesOverruled"]
    );
    assert!(missing("prometheusRule.enabled=true,prometheusRule.conflicts=true").is_empty());
}
