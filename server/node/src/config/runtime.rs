//! Applies settings to a configuration, at start and for `CONFIG SET`, and reads them for `CONFIG
//! GET`.

use super::error::{ConfigError, Origin, SetError};
use super::keys::{self, Change, Key, Read};
use super::secret::{REDACTED, is_secret};
use super::source::Setting;
use super::{Config, check, ignored, nearest};
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::{glob, words};

/// Location where each key was set.
pub(super) type Origins = BTreeMap<&'static str, Origin>;

/// A configuration under construction.
pub(super) struct Assembly<'a> {
    config: &'a mut Config,
    origins: Origins,
}

impl<'a> Assembly<'a> {
    pub(super) fn new(config: &'a mut Config) -> Self {
        Self {
            config,
            origins: Origins::new(),
        }
    }

    /// Applies the settings of a source, which override those of previous sources. Within a source
    /// a key may only be repeated with the same value.
    pub(super) fn apply_all(&mut self, settings: Vec<Setting>) -> Result<(), ConfigError> {
        let mut seen: BTreeMap<&'static str, (Vec<String>, Origin)> = BTreeMap::new();
        for setting in settings {
            let Some(key) = keys::find(&setting.key) else {
                self.apply_foreign(&setting)?;
                continue;
            };
            apply(self.config, key, &setting)?;
            self.origins.insert(key.name, setting.origin.clone());
            let Setting {
                key: written,
                values,
                origin,
            } = setting;
            match seen.get(key.name) {
                Some((first_values, first)) if *first_values != values && !key.adds_up() => {
                    let first = first.clone();
                    return Err(ConfigError::Contradiction {
                        origin,
                        key: written,
                        first,
                    });
                }
                Some(_) => {}
                None => {
                    seen.insert(key.name, (values, origin));
                }
            }
        }
        Ok(())
    }

    fn apply_foreign(&mut self, setting: &Setting) -> Result<(), ConfigError> {
        self.config.warnings.extend(judge_foreign(setting)?);
        Ok(())
    }

    /// Returns where each key was set last.
    pub(super) fn finish(self) -> Origins {
        self.origins
    }
}

/// Reason why a program that contains a server refuses a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyRefusal {
    /// The value.
    Value {
        /// The part that is wrong, without any password.
        found: String,
        /// The expected value: the end of a sentence that begins with "give".
        expected: String,
    },
    /// The key, with what to do instead.
    Key(&'static str),
}

/// Takes a key with its value, or returns `None` if the key is one of the server.
pub type TakeKey<'a> = dyn FnMut(&str, &str) -> Option<Result<(), KeyRefusal>> + 'a;

/// Returns the settings that `take` does not recognize.
pub(super) fn without_taken(
    settings: Vec<Setting>,
    take: &mut TakeKey<'_>,
) -> Result<Vec<Setting>, ConfigError> {
    let mut left = Vec::new();
    for setting in settings {
        let value = setting.values.join(" ");
        match take(&setting.key, &value) {
            None => left.push(setting),
            Some(Ok(())) => {}
            Some(Err(refusal)) => {
                let Setting { key, origin, .. } = setting;
                return Err(match refusal {
                    KeyRefusal::Value { found, expected } => ConfigError::WrongValue {
                        origin,
                        key,
                        value: found,
                        expected,
                    },
                    KeyRefusal::Key(reason) => ConfigError::UnsupportedKey {
                        origin,
                        key,
                        reason,
                    },
                });
            }
        }
    }
    Ok(left)
}

/// Result of a `CONFIG SET`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Effect {
    /// Changed keys, by their primary name.
    pub changed: Vec<&'static str>,
    /// Warnings about new values that have no effect or a risk.
    pub warnings: Vec<String>,
}

impl Effect {
    /// Whether a key with this prefix has changed (`double-master-`, `slowlog-`, ...).
    pub fn has(&self, prefix: &str) -> bool {
        self.changed.iter().any(|key| key.starts_with(prefix))
    }
}

impl Config {
    /// Returns the value of a key, by any of its names. Passwords are redacted.
    pub fn get(&self, name: &str) -> Option<String> {
        let name = name.to_ascii_lowercase();
        match keys::find(&name) {
            Some(key) => Some(self.shown(key)),
            None => ignored::find(&name)?.shown.map(str::to_owned),
        }
    }

    fn shown(&self, key: &Key) -> String {
        let value = (key.show)(self);
        if value.is_empty() || !is_secret(key.name.as_bytes()) {
            value
        } else {
            REDACTED.to_owned()
        }
    }

    /// Returns keys that match a glob, with their values. Alternative names count as separate keys,
    /// as in Redis.
    pub fn matching(&self, pattern: &[u8]) -> Vec<(&'static str, String)> {
        let matches = |name: &str| glob::matches_ignoring_case(pattern, name.as_bytes());
        let own = keys::KEYS
            .iter()
            .flat_map(|key| key.spellings().map(move |name| (name, key)));
        let own = own
            .filter(|(name, _)| matches(name))
            .map(|(name, key)| (name, self.shown(key)));
        let foreign = ignored::all().filter_map(|foreign| {
            let shown = foreign.shown?;
            matches(foreign.name).then(|| (foreign.name, shown.to_owned()))
        });
        own.chain(foreign).collect()
    }

    /// Sets several keys. If one is rejected, none is changed.
    pub fn set(&mut self, pairs: &[(&str, &str)]) -> Result<Effect, SetError> {
        let refused = |argument: &str| {
            let argument = argument.to_owned();
            |reason| SetError {
                argument,
                reason: Box::new(reason),
            }
        };
        let mut next = self.clone();
        let mut seen = BTreeSet::new();
        for &(name, value) in pairs {
            next.set_one(name, value, &mut seen)
                .map_err(refused(name))?;
        }
        if self.replica_read_only && !next.replica_read_only {
            let key = "replica-read-only";
            return Err(refused(key)(ConfigError::WithoutEffect {
                key: key.to_owned(),
                held: Some("yes"),
                reason: "a replica never takes writes of clients; make it a master of a pair to write on \
                         both sides",
            }));
        }
        let first = pairs.first().map_or("", |(name, _)| name);
        check::check(&next, &|_| Some(Origin::ConfigSet)).map_err(refused(first))?;
        let changed = keys::KEYS
            .iter()
            .filter(|key| (key.show)(self) != (key.show)(&next));
        let mut effect = Effect {
            changed: changed.map(|key| key.name).collect(),
            warnings: check::warnings(&next),
        };
        let known = check::warnings(self);
        effect.warnings.retain(|new| !known.contains(new));
        *self = next;
        Ok(effect)
    }

    /// Sets a key. Setting the current value again is always allowed, because tools write back what
    /// they have read.
    fn set_one(
        &mut self,
        name: &str,
        value: &str,
        seen: &mut BTreeSet<String>,
    ) -> Result<(), ConfigError> {
        let setting = Setting {
            key: name.to_ascii_lowercase(),
            values: vec![value.to_owned()],
            origin: Origin::ConfigSet,
        };
        let key = keys::find(&setting.key);
        if !seen.insert(key.map_or(setting.key.clone(), |key| key.name.to_owned())) {
            return Err(ConfigError::Duplicate);
        }
        let Some(key) = key else {
            return refuse_without_effect(&setting);
        };
        let before = (key.show)(self);
        apply(self, key, &setting)?;
        if (key.show)(self) == before {
            return Ok(());
        }
        refuse_unless_settable(key, &setting.key)
    }
}

fn refuse_unless_settable(key: &Key, written: &str) -> Result<(), ConfigError> {
    let remedy = match key.change {
        Change::AtRunTime => return Ok(()),
        Change::AtStart => format!("restart with `--{written} VALUE`"),
        Change::ByCommand(command) => format!("use `{command}`"),
    };
    Err(ConfigError::NotSettable { remedy })
}

fn apply(config: &mut Config, key: &Key, setting: &Setting) -> Result<(), ConfigError> {
    let Setting {
        key: written,
        values,
        origin,
    } = setting;
    let (origin, written) = (origin.clone(), written.clone());
    let words = match key.read {
        Read::One(_) => values.clone(),
        Read::Words(_) => split_again(values, &origin)?,
    };
    if values.is_empty() {
        // The error for an empty value describes the valid ones.
        let expected = key.apply(&mut config.clone(), &[""]).err();
        let expected = expected.unwrap_or_else(|| "a value, `\"\"` for none".to_owned());
        return Err(ConfigError::MissingValue {
            origin,
            key: written,
            expected,
        });
    }
    if matches!(key.read, Read::One(_)) && words.len() > 1 {
        let has_comment = words[1].starts_with('#');
        let count = words.len();
        return Err(ConfigError::SurplusValues {
            origin,
            key: written,
            count,
            has_comment,
        });
    }
    let given: Vec<&str> = words.iter().map(String::as_str).collect();
    if given == [REDACTED] && is_secret(key.name.as_bytes()) {
        return Err(ConfigError::WrongValue {
            origin,
            key: written,
            value: REDACTED.to_owned(),
            expected: "the password itself, which CONFIG GET does not show".to_owned(),
        });
    }
    key.apply(config, &given)
        .map_err(|expected| ConfigError::WrongValue {
            origin,
            key: written,
            value: given.join(" "),
            expected,
        })
}

/// Splits values into words. They may come as one argument (`CONFIG SET bind "127.0.0.1 ::1"`) or
/// several.
fn split_again(values: &[String], origin: &Origin) -> Result<Vec<String>, ConfigError> {
    let mut found = Vec::new();
    for value in values {
        words::split(value.as_bytes(), |word| {
            found.push(String::from_utf8_lossy(word).into_owned());
        })
        .map_err(|_| ConfigError::UnbalancedQuotes {
            origin: origin.clone(),
        })?;
    }
    if found.is_empty() && !values.is_empty() {
        found.push(String::new());
    }
    Ok(found)
}

/// Rejects a key without effect, unless the value describes the actual behaviour: a client that
/// changes a running server expects an effect.
fn refuse_without_effect(setting: &Setting) -> Result<(), ConfigError> {
    if judge_foreign(setting)?.is_none() {
        return Ok(());
    }
    let Some(foreign) = ignored::find(&setting.key).filter(|foreign| !foreign.is_advice) else {
        return Ok(());
    };
    Err(ConfigError::WithoutEffect {
        key: setting.key.clone(),
        held: foreign.shown,
        reason: foreign.reason,
    })
}

/// Decides whether an unknown key is accepted silently, with a warning, or rejected.
fn judge_foreign(setting: &Setting) -> Result<Option<String>, ConfigError> {
    let Setting {
        key,
        values,
        origin,
    } = setting;
    let Some(foreign) = ignored::find(key) else {
        let own = keys::KEYS.iter().flat_map(Key::spellings);
        let foreign = ignored::all().map(|foreign| foreign.name);
        return Err(ConfigError::UnknownKey {
            origin: origin.clone(),
            key: key.clone(),
            nearest: nearest::nearest(key, own.chain(foreign)),
        });
    };
    if foreign
        .shown
        .is_some_and(|shown| shown.eq_ignore_ascii_case(&values.join(" ")))
    {
        return Ok(None);
    }
    if foreign.is_refused {
        let (origin, key, reason) = (origin.clone(), key.clone(), foreign.reason);
        return Err(ConfigError::UnsupportedKey {
            origin,
            key,
            reason,
        });
    }
    Ok(Some(format!(
        "{origin}: `{key}` has no effect: {}",
        foreign.reason
    )))
}
