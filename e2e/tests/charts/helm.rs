//! The real helm.

use std::ffi::OsString;
use std::process::{Command, Output};

use super::files::root;

/// Version that charts are rendered for.
const KUBERNETES: &str = "1.36.3";

/// Returns the program in `HELM`, or else the one on `PATH`.
pub(crate) fn helm() -> Helm {
    Helm(std::env::var_os("HELM").unwrap_or_else(|| "helm".into()))
}

/// The program.
pub(crate) struct Helm(OsString);

impl Helm {
    fn run(&self, words: &[&str]) -> Output {
        Command::new(&self.0)
            .args(words)
            .current_dir(root())
            .env("HELM_CONFIG_HOME", std::env::temp_dir())
            .output()
            .expect("failed to run helm: install it, or set HELM")
    }

    /// Output of a command that has to succeed.
    #[track_caller]
    pub(crate) fn succeed(&self, words: &[&str]) -> String {
        let output = self.run(words);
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
    pub(crate) fn template(&self, chart: &str, further: &[&str]) -> String {
        self.succeed(&[&template_words(chart), further].concat())
    }

    /// Returns the error for invalid values.
    #[track_caller]
    pub(crate) fn refusal(&self, chart: &str, further: &[&str]) -> String {
        let output = self.run(&[&template_words(chart), further].concat());
        assert!(
            !output.status.success(),
            "{} was accepted",
            further.join(" ")
        );
        String::from_utf8(output.stderr).unwrap()
    }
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
