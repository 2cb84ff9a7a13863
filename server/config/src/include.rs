//! `include`: replaces the directive with the settings of the files that it names.

use crate::error::{ConfigError, ERRORS_MAX};
use crate::source::{self, Setting};
use crate::text;
use std::io;
use std::path::{Path, PathBuf};
use tandem_proto::glob;

pub(crate) const INCLUDE: &str = "include";
/// Largest number of files that are included. One that is included twice counts twice.
const FILES_MAX: usize = 1_000;

/// Settings in the order in which they apply.
#[derive(Debug, Default)]
pub(crate) struct Expansion {
    pub(crate) settings: Vec<Setting>,
    pub(crate) errors: Vec<ConfigError>,
    /// Files that are being read, outermost first.
    open: Vec<PathBuf>,
    file_count: usize,
}

impl Expansion {
    /// Adds a setting, or the settings that it includes.
    pub(crate) fn push(&mut self, setting: Setting) {
        if setting.key != INCLUDE {
            return self.settings.push(setting);
        }
        if self.errors.len() >= ERRORS_MAX {
            return;
        }
        let pattern = match (setting.check(), setting.values.as_slice()) {
            (Err(error), _) => return self.errors.push(error),
            (Ok(()), [pattern]) => self.locate(Path::new(pattern)),
            (Ok(()), _) => return self.errors.push(setting.malformed("one path")),
        };
        let failed = |path, cause| ConfigError::Include {
            origin: setting.origin.clone(),
            path,
            cause,
        };
        match matching_paths(&pattern) {
            Err(cause) => self.errors.push(failed(pattern, cause)),
            Ok(paths) => {
                for path in paths {
                    if let Err(cause) = self.read(&path) {
                        self.errors.push(failed(path, cause));
                    }
                }
            }
        }
    }

    /// Resolves a relative path against an earlier `dir`, which Redis makes its working directory.
    fn locate(&self, path: &Path) -> PathBuf {
        let dir = self.settings.iter().rfind(|one| one.key == "dir");
        match dir.and_then(|dir| dir.values.first()) {
            Some(dir) if !matching_paths(path).is_ok_and(|all| all.iter().any(|p| p.exists())) => {
                Path::new(dir).join(path)
            }
            _ => path.to_owned(),
        }
    }

    fn read(&mut self, path: &Path) -> io::Result<()> {
        let identity = path.canonicalize()?;
        if self.open.contains(&identity) {
            return Err(io::Error::other("the file includes itself"));
        }
        self.file_count += 1;
        if self.file_count > FILES_MAX || self.settings.len() > text::LINES_MAX {
            return Err(io::Error::other(format!(
                "at most {FILES_MAX} files with {} settings can be included; name fewer",
                text::LINES_MAX
            )));
        }
        let text = text::read(path)?;
        self.open.push(identity);
        for setting in source::from_file(path, &text) {
            self.push(setting);
        }
        self.open.pop();
        Ok(())
    }
}

/// Expands wildcards as a shell does, in alphabetical order. A path without wildcards is returned
/// even if it does not exist.
fn matching_paths(pattern: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = vec![PathBuf::new()];
    let mut has_wildcard = false;
    for part in pattern {
        let part_bytes = part.as_encoded_bytes();
        if !part_bytes.iter().any(|byte| b"*?[".contains(byte)) {
            for path in &mut paths {
                path.push(part);
            }
            continue;
        }
        has_wildcard = true;
        for directory in std::mem::take(&mut paths) {
            let listed = Path::new(".").join(&directory);
            if !listed.is_dir() {
                continue;
            }
            for entry in listed.read_dir()? {
                let name = entry?.file_name();
                let bytes = name.as_encoded_bytes();
                let is_hidden = bytes.starts_with(b".") && !part_bytes.starts_with(b".");
                if !is_hidden && glob::matches(part_bytes, bytes) {
                    paths.push(directory.join(name));
                }
            }
        }
    }
    paths.retain(|path| !has_wildcard || path.is_file());
    paths.sort();
    Ok(paths)
}
