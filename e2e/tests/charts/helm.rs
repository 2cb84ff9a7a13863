//! The real helm.

use std::process::{Command, Output};

use serde_json::Value;

use super::files::{documents, root};

/// Version that charts are rendered for.
pub(crate) const KUBERNETES: &str = "1.36.3";

/// Runs the program in `HELM`, or else the one on `PATH`.
pub(crate) fn run(words: &[&str]) -> Output {
    Command::new(std::env::var_os("HELM").unwrap_or_else(|| "helm".into()))
        .args(words)
        .current_dir(root())
        .env("HELM_CONFIG_HOME", std::env::temp_dir())
        .output()
        .expect("failed to run helm: install it, or set HELM")
}

/// Output of a command that has to succeed.
#[track_caller]
pub(crate) fn succeed(words: &[&str]) -> String {
    let output = run(words);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "helm {}: {errors}",
        words.join(" ")
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Renders a chart as release `tandem` in namespace `tandem-system`.
#[track_caller]
pub(crate) fn template(chart: &str, further: &[&str]) -> String {
    succeed(&[&template_words(chart), further].concat())
}

/// Returns the objects that [`template`] renders.
#[track_caller]
pub(crate) fn objects(chart: &str, further: &[&str]) -> Vec<Value> {
    documents(&template(chart, further))
}

/// Returns the error for invalid values.
#[track_caller]
pub(crate) fn refusal(chart: &str, further: &[&str]) -> String {
    let output = run(&[&template_words(chart), further].concat());
    assert!(
        !output.status.success(),
        "{} was accepted",
        further.join(" ")
    );
    String::from_utf8(output.stderr).unwrap()
}

/// Returns the option that sets each value of a JSON object. Its keys can be paths.
pub(crate) fn set_json(values: &Value) -> String {
    let values = values.as_object().unwrap().iter();
    let pairs: Vec<String> = values
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    format!("--set-json={}", pairs.join(","))
}

fn template_words(chart: &str) -> [&str; 7] {
    [
        "template",
        "tandem",
        chart,
        "--namespace",
        "tandem-system",
        "--kube-version",
        KUBERNETES,
    ]
}
