//! Finds the files to import: a single one, or those that the manifest of an append-only directory lists.
//!
//! ```text
//! file appendonly.aof.2.base.rdb seq 2 type b     the base, as RDB data or as commands; at most one
//! file appendonly.aof.1.incr.aof seq 1 type h     history, which the base contains
//! file appendonly.aof.2.incr.aof seq 2 type i     later commands, in ascending order
//! ```

use anyhow::{Context as _, bail, ensure};
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tandem_proto::words;

const MANIFEST: &[u8] = b".manifest";
const INCREMENT: &[u8] = b".incr.aof";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A file to import. It is opened early, because Redis deletes it after a rewrite.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) path: PathBuf,
    pub(crate) file: File,
}

/// Opens a file so that it can be read several times.
type Open<'o> = &'o dyn Fn(&Path) -> anyhow::Result<File>;

impl Part {
    fn open(path: PathBuf, open: Open<'_>) -> anyhow::Result<Self> {
        let file = open(&path).with_context(|| format!("failed to open `{}`", path.display()))?;
        Ok(Self { path, file })
    }
}

/// Opens the files that a file, a manifest or a directory stands for, in the order in which they apply.
pub(crate) fn open_parts(path: &Path, open: Open<'_>) -> anyhow::Result<Vec<Part>> {
    let name = path.as_os_str().as_bytes();
    if path.is_dir() {
        return open_listed(&find_manifest(path)?, open);
    }
    if name.ends_with(MANIFEST) {
        return open_listed(path, open);
    }
    let part = Part::open(path.to_owned(), open)?;
    let name = name
        .strip_suffix(b".gz")
        .or(name.strip_suffix(b".zst"))
        .unwrap_or(name);
    ensure!(
        !name.ends_with(INCREMENT) && !name.ends_with(b".base.aof"),
        "the file is only a part of the data; import its directory, or rename it to import it alone"
    );
    ensure!(
        part.file.metadata()?.len() > 0,
        "the file is empty; copy it again"
    );
    Ok(vec![part])
}

fn names_in(directory: &Path) -> std::io::Result<Vec<Vec<u8>>> {
    let entries = std::fs::read_dir(directory.join("."))?;
    entries
        .map(|entry| Ok(entry?.file_name().as_bytes().to_vec()))
        .collect()
}

fn find_manifest(directory: &Path) -> anyhow::Result<PathBuf> {
    let mut names = names_in(directory)?;
    // Redis writes a new manifest under a temporary name, and macOS adds hidden files to archives.
    names.retain(|name| {
        name.ends_with(MANIFEST) && !name.starts_with(b"temp-") && !name.starts_with(b"._")
    });
    match &names[..] {
        [name] => Ok(directory.join(OsStr::from_bytes(name))),
        [] => bail!(
            "the directory has no `*.manifest`; name Redis' `appendonlydir`, or an RDB or append-only file"
        ),
        _ => bail!("the directory has several files `*.manifest`; name one of them"),
    }
}

fn open_listed(path: &Path, open: Open<'_>) -> anyhow::Result<Vec<Part>> {
    let remedy = || format!("`{}` is unusable; copy its directory again", path.display());
    let text = tandem_config::read_small(path)
        .with_context(|| format!("failed to read `{}`", path.display()))?;
    let manifest = Manifest::parse(&text).with_context(remedy)?;
    let directory = path.parent().unwrap_or(path);
    let name = path.file_name().unwrap_or_default().as_bytes();
    let stem = name.strip_suffix(MANIFEST).unwrap_or(name);
    // A manifest that was cut between two lines is valid. Only the files that it lacks reveal that.
    for name in names_in(directory)? {
        let other = directory.join(OsStr::from_bytes(&name));
        if sequence_in(&name, stem) > Some(manifest.last_sequence)
            && !manifest.history.contains(&name)
            && other.metadata()?.len() > 0
        {
            bail!(
                "`{}` is newer than the manifest; copy the directory again, or move that file away",
                other.display()
            );
        }
    }
    let names = manifest.base.iter().chain(&manifest.increments);
    let parts = names.map(|name| Part::open(directory.join(OsStr::from_bytes(name)), open));
    parts.collect::<Result<_, _>>().with_context(remedy)
}

/// Returns the number in a name of the form `STEM.NUMBER.incr.aof`.
fn sequence_in(name: &[u8], stem: &[u8]) -> Option<u64> {
    let digits = name.strip_prefix(stem)?.strip_prefix(b".")?;
    number(digits.strip_suffix(INCREMENT)?)
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

/// The names in a manifest.
#[derive(Default)]
struct Manifest {
    base: Option<Vec<u8>>,
    history: Vec<Vec<u8>>,
    increments: Vec<Vec<u8>>,
    /// Sequence number of the last increment.
    last_sequence: u64,
}

impl Manifest {
    fn parse(text: &[u8]) -> anyhow::Result<Self> {
        let mut manifest = Self::default();
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        ensure!(!text.contains(&0), "it is not plain text in UTF-8");
        let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        for (number, line) in (1..).zip(lines) {
            if !line.is_empty() && !line.starts_with(b"#") {
                manifest
                    .add(line)
                    .with_context(|| format!("line {number}"))?;
            }
        }
        ensure!(
            manifest.base.is_some() || !manifest.increments.is_empty(),
            "it lists no data"
        );
        Ok(manifest)
    }

    /// Adds a line of names and values. As in Redis, their order is free and unknown names are skipped.
    fn add(&mut self, line: &[u8]) -> anyhow::Result<()> {
        let mut all = Vec::new();
        words::split(line, |word| all.push(word.to_vec()))
            .ok()
            .context("its quotes are unbalanced")?;
        let value = |name: &str| {
            let pairs = all.as_chunks().0.iter();
            let mut found = pairs.filter(|[word, _]| word.eq_ignore_ascii_case(name.as_bytes()));
            match (found.next(), found.next()) {
                (Some([_, value]), None) => Ok(value.clone()),
                _ => bail!("it must have exactly one `{name}` with a value"),
            }
        };
        let (name, sequence) = (value("file")?, value("seq")?);
        let sequence = number(&sequence).context("`seq` is not a number")?;
        ensure!(!name.contains(&b'/'), "`file` is a path instead of a name");
        match &value("type")?[..] {
            b"b" => ensure!(self.base.replace(name).is_none(), "it names a second base"),
            b"h" => self.history.push(name),
            b"i" => {
                ensure!(sequence > self.last_sequence, "`seq` does not ascend");
                self.last_sequence = sequence;
                self.increments.push(name);
            }
            _ => bail!("`type` is not `b`, `h` or `i`"),
        }
        Ok(())
    }
}
