//! Alerts and dashboard queries, checked by `promtool` if it is installed.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde::Deserialize;
use serde_json::{Value, json};

use super::files::{read, root};
use super::monitoring::{ALERTS, DASHBOARD, alerts};

const CASES: &str = "e2e/tests/charts/alert-cases.yaml";

/// An entry of [`CASES`], which describes the fields.
#[derive(Deserialize)]
struct Case {
    alert: String,
    series: BTreeMap<String, String>,
    silent: String,
    fires: String,
    labels: String,
}

impl Case {
    /// Returns a unit test for promtool. It queries `ALERTS`, so that cases need not repeat the annotations.
    fn unit_test(&self) -> Value {
        let firing = format!(
            r#"sum without (alertname, alertstate, severity) (ALERTS{{alertname="{}", alertstate="firing"}})"#,
            self.alert
        );
        let series = self
            .series
            .iter()
            .map(|(series, values)| json!({"series": series, "values": values}));
        json!({
            "interval": "1m",
            "input_series": series.collect::<Value>(),
            "promql_expr_test": [
                {"expr": firing, "eval_time": self.silent, "exp_samples": []},
                {"expr": firing, "eval_time": self.fires, "exp_samples": [{"labels": self.labels, "value": 1}]},
            ],
        })
    }
}

/// Runs `promtool VERB rules` on a file with this content.
fn promtool(verb: &str, content: &Value) {
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer_pretty(&file, content).unwrap();
    let output = Command::new("promtool")
        .args([verb, "rules"])
        .arg(file.path())
        .output()
        .expect("failed to run promtool: install Prometheus");
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&text)
    );
}

#[test]
#[ignore = "needs promtool"]
fn every_alert_fires_and_stays_silent_as_its_cases_say() {
    let cases: Vec<Case> = serde_saphyr::from_str(&read(CASES)).unwrap();
    let tested: BTreeSet<&str> = cases.iter().map(|case| case.alert.as_str()).collect();
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap();
        assert!(tested.contains(name), "{name} has no case in {CASES}");
    }
    let tests: Value = cases.iter().map(Case::unit_test).collect();
    promtool(
        "test",
        &json!({"rule_files": [root().join(ALERTS)], "tests": tests}),
    );
}

#[test]
#[ignore = "needs promtool"]
fn every_query_of_the_dashboard_parses() {
    let text = read(DASHBOARD)
        .replace("$__rate_interval", "2m")
        .replace("$__range", "1h");
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let mut rules = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let name = format!(
                "panel_{}_{}",
                panel["id"],
                target["refId"].as_str().unwrap()
            );
            rules.push(json!({"record": name, "expr": target["expr"]}));
        }
    }
    promtool(
        "check",
        &json!({"groups": [{"name": "dashboard", "rules": rules}]}),
    );
}
