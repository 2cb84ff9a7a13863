//! Dependencies between the crates of the workspace, as Cargo reports them.

use anyhow::Context as _;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A crate of the workspace.
#[derive(Debug, Deserialize)]
pub struct Package {
    /// Name.
    pub name: String,
    /// Its `Cargo.toml`.
    pub manifest_path: String,
    /// All dependencies, those of tests and build scripts included.
    pub dependencies: Vec<Dependency>,
    /// Its library, programs and suites.
    pub targets: Vec<Target>,
}

/// A library, program or suite of a crate.
#[derive(Debug, Deserialize)]
pub struct Target {
    /// The file at its root.
    pub src_path: PathBuf,
    /// Whether `cargo test` builds and runs its tests.
    pub test: bool,
    /// Whether `cargo test` runs the examples in its documentation.
    pub doctest: bool,
}

/// A dependency of a crate.
#[derive(Debug, Deserialize)]
pub struct Dependency {
    /// Name of the package.
    pub name: String,
    /// `None` for code, `dev` for tests, `build` for build scripts.
    pub kind: Option<String>,
    /// Enabled features.
    pub features: Vec<String>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

impl Package {
    /// Directory from the root of the workspace.
    pub fn directory(&self, root: &Path) -> String {
        let directory = Path::new(&self.manifest_path).parent().unwrap_or(root);
        crate::source::relative(root, directory)
    }

    /// Dependencies of its code.
    pub fn uses(&self) -> impl Iterator<Item = &Dependency> {
        self.dependencies
            .iter()
            .filter(|dependency| dependency.kind.is_none())
    }
}

/// Asks Cargo for the crates of the workspace.
pub fn read(root: &Path) -> anyhow::Result<Vec<Package>> {
    let metadata = cargo(root, "metadata --no-deps --format-version 1")?;
    Ok(serde_json::from_str::<Metadata>(&metadata)?.packages)
}

/// Returns each crate that `cargo tree` shows with these options, with its version and its features.
pub fn with_features(root: &Path, options: &str) -> anyhow::Result<BTreeSet<String>> {
    let tree = cargo(
        root,
        &format!("tree --prefix none --format {{p}}:{{f}} {options}"),
    )?;
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    Ok(lines.map(str::to_owned).collect())
}

fn cargo(root: &Path, words: &str) -> anyhow::Result<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(words.split(' '))
        .arg("--offline")
        .current_dir(root)
        .output()
        .with_context(|| format!("failed to run `cargo {words}`"))?;
    anyhow::ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}
