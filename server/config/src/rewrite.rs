//! `CONFIG REWRITE`: writes the configuration into the text of a file.

use crate::error::Origin;
use crate::include::{Expansion, INCLUDE};
use crate::keys::{self, Key, Read};
use crate::load::USER;
use crate::source::{self, Setting};
use crate::{Config, runtime, text};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use tandem_acl::DEFAULT_USER;
use tandem_proto::words;

/// Comment before the lines that a rewrite adds.
const HEADING: &[u8] = b"# Written by CONFIG REWRITE";

/// Effect of the files that a file includes.
#[derive(Default)]
struct Included {
    /// The defaults with the included settings.
    config: Config,
    /// Line of the last `include` that sets a key.
    lines: BTreeMap<&'static str, usize>,
}

impl Included {
    fn read(settings: &BTreeMap<usize, Setting>) -> io::Result<Self> {
        let (mut included, mut expansion) = (Self::default(), Expansion::default());
        for (line, setting) in settings {
            let known = expansion.settings.len();
            expansion.push(setting.clone());
            if setting.key != INCLUDE {
                continue;
            }
            for setting in &expansion.settings[known..] {
                if let Some(key) = keys::find(&setting.key) {
                    runtime::apply(&mut included.config, key, setting).map_err(io::Error::other)?;
                    included.lines.insert(key.name, *line);
                }
            }
        }
        let error = expansion.errors.into_iter().next();
        error.map_or(Ok(included), |error| Err(io::Error::other(error)))
    }
}

impl Config {
    /// Updates the content of a configuration file, which may be empty. Comments, directives and
    /// keys without effect are kept, and lines of known keys get the current value. Other values
    /// are appended if they differ from the included files or the defaults. Loading the result
    /// yields this configuration.
    ///
    /// The result contains passwords, so the file must not be readable for others.
    pub fn rewrite(&self, present: &[u8]) -> io::Result<Vec<u8>> {
        let present = text::normalize(present)?;
        let path = self.file.as_deref().unwrap_or(Path::new(""));
        let numbered = |setting: Setting| match setting.origin {
            Origin::File { line, .. } => Some((line, setting)),
            _ => None,
        };
        let settings = source::from_file(path, &present).into_iter();
        let settings: BTreeMap<usize, Setting> = settings.filter_map(numbered).collect();
        let included = Included::read(&settings)?;
        let mut written: BTreeSet<&str> = BTreeSet::new();
        let mut lines: Vec<Vec<u8>> = Vec::new();
        for (line, number) in text::lines(&present).zip(1..) {
            let setting = settings.get(&number);
            let key = setting.and_then(|setting| keys::find(&setting.key));
            // A line that a later `include` overrides cannot carry the value.
            let key = key.filter(|key| included.lines.get(key.name).is_none_or(|at| *at < number));
            match (setting, key) {
                (Some(setting), Some(key)) if !self.is_from_secret_file(key.name) => {
                    // The first line of the key contains all values.
                    if written.insert(key.name) {
                        lines.extend(self.render(key, &setting.key, &included));
                    }
                }
                (Some(setting), None) if self.replaces_user(setting) => {
                    lines.push([b"# ", line].concat());
                }
                _ => lines.push(line.to_vec()),
            }
        }
        let added: Vec<Vec<u8>> = keys::all()
            .filter(|key| !written.contains(key.name) && !self.is_from_secret_file(key.name))
            .filter(|key| (key.show)(self) != (key.show)(&included.config))
            .filter_map(|key| self.render(key, key.name, &included))
            .collect();
        if !added.is_empty() && !lines.iter().any(|line| line == HEADING) {
            lines.push(HEADING.to_vec());
        }
        lines.extend(added);
        for line in &mut lines {
            line.push(b'\n');
        }
        Ok(lines.concat())
    }

    /// Whether the line defines the default user, and `requirepass` applies in its place. After a
    /// change of the password, the line would stop the next start.
    fn replaces_user(&self, setting: &Setting) -> bool {
        setting.key == USER
            && setting.values.first().is_some_and(|n| n == DEFAULT_USER)
            && (self.requirepass.is_some() || !self.users.contains_key(DEFAULT_USER))
    }

    /// Whether the value is a password that was read from a separate file. It stays there.
    fn is_from_secret_file(&self, key: &str) -> bool {
        match key {
            "requirepass" | "requirepass-previous" => self.requirepass_file.is_some(),
            "masterauth" => self.masterauth_file.is_some(),
            "link-secret" | "link-secret-previous" => self.link_secret_file.is_some(),
            _ => false,
        }
    }

    /// Formats the line of a key, or `None` if the key has no value and needs no line.
    fn render(&self, key: &Key, name: &str, included: &Included) -> Option<Vec<u8>> {
        let value = (key.show)(self);
        let value = match key.read {
            Read::Words(_) if !value.is_empty() => value,
            Read::Words(_) if !included.lines.contains_key(key.name) => return None,
            _ => words::quote(&value),
        };
        Some(format!("{name} {value}").into_bytes())
    }
}
