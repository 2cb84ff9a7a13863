//! The header of the report, which describes the machine and the programs.

use std::path::Path;
use std::process::Command;

use super::settings::Settings;

/// Returns the header of the report. Facts that cannot be determined are shown as unknown.
pub fn header(settings: &Settings) -> String {
    let tandem = settings.tandem_path().unwrap_or_default();
    let commit = output("git", &["rev-parse", "HEAD"]);
    let changed = output("git", &["status", "--porcelain", "--untracked-files=no"]);
    let changed = if changed.is_some() {
        " with uncommitted changes"
    } else {
        ""
    };
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let unknown = || "unknown".to_owned();
    let baselines = settings.of_each_baseline();
    let baselines = baselines.map(|one| version(&one.redis).unwrap_or_else(unknown));
    format!(
        "- commit: {}{changed}\n- processor: {}, {cores} cores; kernel {}\n- Redis: {}\n\
         - Tandem: `{}`, {}\n- load: {} random keys, one thread, 50 connections; up to {} ms a cell, \
         the round with the median ratio among {}, Redis and Tandem by turns; {}\n",
        commit.unwrap_or_else(unknown),
        cpu_model().unwrap_or_else(unknown),
        output("uname", &["-r"]).unwrap_or_else(unknown),
        baselines.collect::<Vec<_>>().join("; "),
        tandem.file_name().unwrap_or_default().display(),
        version(&tandem).unwrap_or_else(|| "version unknown".into()),
        settings.key_count(),
        settings.cell_time().as_millis(),
        settings.rounds,
        if settings.no_pin {
            "cores shared"
        } else {
            "the load has one core, each server all others"
        },
    )
}

fn version(path: &Path) -> Option<String> {
    output(path.to_str()?, &["--version"])
}

fn cpu_model() -> Option<String> {
    let text = std::fs::read_to_string("/proc/cpuinfo").ok()?;
    let line = text.lines().find(|line| line.starts_with("model name"))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// Returns the first line of a program's output, if the program succeeds.
fn output(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next()?.trim();
    (output.status.success() && !line.is_empty()).then(|| line.to_owned())
}
