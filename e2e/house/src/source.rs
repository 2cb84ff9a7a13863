//! The Rust files of the workspace, found as rustc finds them: from the root of each target through `mod` items.

use crate::module::Module;
use anyhow::Context as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A Rust file.
#[derive(Debug)]
pub struct Source {
    /// Path from the root of the workspace.
    pub path: String,
    /// Directory of its crate, such as `server/store`.
    pub package: String,
    /// Text of the file.
    pub text: String,
    /// Names, paths and imports outside of tests.
    pub module: Module,
    /// Whether only tests compile the file.
    pub is_test: bool,
}

impl Source {
    /// Whether the file defines a test.
    pub fn has_test(&self) -> bool {
        let mut lines = self.text.lines().map(str::trim_start);
        lines.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
    }

    /// Whether the documentation has a fenced block that is not marked as `text`.
    pub fn has_doctest(&self) -> bool {
        let lines = self.text.lines().map(str::trim_start);
        let comments =
            lines.filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
        let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
        // Every second fence closes a block.
        fences.step_by(2).any(|language| language != "text")
    }
}

/// Returns the root of the workspace. Cargo names the crate at run time: the compiled-in path may be another clone
/// that shares the target directory.
pub fn root() -> PathBuf {
    let crate_directory = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    crate_directory
        .ancestors()
        .nth(2)
        .unwrap_or(&crate_directory)
        .to_path_buf()
}

/// Reads every Rust file of the crates in `packages` (directories from the root), by path. Also returns the files
/// that no target reaches: rustc never compiles them.
pub fn read(
    root: &Path,
    packages: &[String],
) -> anyhow::Result<(BTreeMap<String, Source>, BTreeSet<String>)> {
    let mut reader = Reader::default();
    let mut present = BTreeSet::new();
    for package in packages {
        for (part, is_test) in [("src", false), ("src/bin", false), ("tests", true)] {
            let directory = root.join(package).join(part);
            for file in list(&directory)? {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                if file.is_dir() && is_test && file.join("main.rs").exists() {
                    reader.follow(root, package, &file.join("main.rs"), &file, is_test)?;
                } else if file.extension().is_some_and(|extension| extension == "rs")
                    && (part != "src" || ["lib.rs", "main.rs"].contains(&&*name))
                {
                    reader.follow(root, package, &file, &directory, is_test)?;
                }
            }
        }
        for part in ["src", "tests"] {
            collect(root, &root.join(package).join(part), &mut present)?;
        }
    }
    present.retain(|path| !reader.sources.contains_key(path));
    Ok((reader.sources, present))
}

/// Reads the files of the target whose root is `file`.
pub fn read_target(root: &Path, package: &str, file: &Path) -> anyhow::Result<Vec<Source>> {
    let mut reader = Reader::default();
    let directory = file.parent().unwrap_or(root);
    reader.follow(root, package, file, directory, false)?;
    Ok(reader.sources.into_values().collect())
}

#[derive(Default)]
struct Reader {
    sources: BTreeMap<String, Source>,
}

impl Reader {
    /// Reads a file and the modules that it declares, whose files are in `children`.
    fn follow(
        &mut self,
        root: &Path,
        package: &str,
        file: &Path,
        children: &Path,
        is_test: bool,
    ) -> anyhow::Result<()> {
        let file = file
            .canonicalize()
            .with_context(|| format!("failed to find {}", file.display()))?;
        let path = relative(root, &file);
        if let Some(known) = self.sources.get_mut(&path) {
            known.is_test &= is_test;
            return Ok(());
        }
        let text = std::fs::read_to_string(&file)?;
        let module = Module::parse(&text).with_context(|| format!("failed to parse {path}"))?;
        let declared = module.declared.clone();
        let source = Source {
            path: path.clone(),
            package: package.to_owned(),
            text,
            module,
            is_test,
        };
        self.sources.insert(path, source);
        for child in declared {
            let is_test = is_test || child.is_test;
            let inner = children.join(&child.name);
            let file = match &child.path {
                Some(path) => file.with_file_name(path),
                None => inner.with_extension("rs"),
            };
            self.follow(root, package, &file, &inner, is_test)?;
        }
        Ok(())
    }
}

/// Returns the path from the root.
pub fn relative(root: &Path, file: &Path) -> String {
    file.strip_prefix(root)
        .unwrap_or(file)
        .to_string_lossy()
        .into_owned()
}

fn list(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !directory.exists() {
        return Ok(Vec::new());
    }
    std::fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect()
}

fn collect(root: &Path, directory: &Path, out: &mut BTreeSet<String>) -> std::io::Result<()> {
    for path in list(directory)? {
        if path.is_dir() {
            collect(root, &path, out)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            out.insert(relative(root, &path));
        }
    }
    Ok(())
}
