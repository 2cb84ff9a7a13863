//! Builds and runs `e2e/porcupine`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process::{ScratchDirectory, output_of};

const PROGRAM: &str = "porcupine";

/// What Porcupine says about a history. It draws the named object beside the history's file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Linearizable,
    /// No order explains the operations on this object.
    Illegal(String),
    /// The search on this object took too long.
    Undecided(String),
}

/// The compiled checker.
#[derive(Debug)]
pub struct Checker(ScratchDirectory);

impl Checker {
    /// Compiles the checker. The first build downloads Porcupine.
    pub fn build() -> Result<Self> {
        let directory = ScratchDirectory::new(None)?;
        let mut go = Command::new("go");
        go.args(["build", "-buildvcs=false", "-o"])
            .arg(directory.path().join(PROGRAM))
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(PROGRAM));
        output_of(&mut go).context("this test needs Go 1.27 or newer, and a module proxy")?;
        Ok(Self(directory))
    }

    pub(super) fn check(&self, history: &Path) -> Result<Verdict> {
        let mut command = Command::new(self.0.path().join(PROGRAM));
        let output = command.arg(history).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let words: Vec<&str> = printed.split_whitespace().collect();
        Ok(match (output.status.code(), words.as_slice()) {
            (Some(0), ["Ok"]) => Verdict::Linearizable,
            (Some(1), ["Illegal", object]) => Verdict::Illegal((*object).to_owned()),
            (Some(1), ["Unknown", object]) => Verdict::Undecided((*object).to_owned()),
            _ => bail!("the checker failed: {output:?}"),
        })
    }
}
