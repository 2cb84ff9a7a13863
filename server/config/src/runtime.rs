//! Applies a setting to a configuration, and implements `CONFIG SET` and `CONFIG GET`.

use crate::choices::AppendFsync;
use crate::error::{ConfigError, Origin, SetError};
use crate::ignored::{Foreign, Treatment};
use crate::keys::{self, Change, Key, Read};
use crate::secret::{REDACTED, is_secret};
use crate::source::Setting;
use crate::{Config, check, ignored, nearest};
use std::collections::BTreeSet;
use tandem_proto::{glob, words};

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
            None => self.shown_foreign(&ignored::find(&name)?),
        }
    }

    /// Returns when the log is synced. By default, only a cache acknowledges a write before that.
    pub fn fsync_policy(&self) -> AppendFsync {
        match (self.appendfsync, self.eviction.policy.order()) {
            (Some(chosen), _) => chosen,
            (None, Some(_)) => AppendFsync::EverySec,
            (None, None) => AppendFsync::Always,
        }
    }

    fn shown_foreign(&self, foreign: &Foreign) -> Option<String> {
        let hint = self.hints.get(&foreign.current_name()).cloned();
        hint.or_else(|| foreign.shown.map(str::to_owned))
    }

    fn shown(&self, key: &Key) -> String {
        let value = (key.show)(self);
        if value.is_empty() || !is_secret(key.name.as_bytes()) {
            value
        } else {
            REDACTED.to_owned()
        }
    }

    /// Tools know only the values of Redis, so they are told what `auto` amounts to.
    fn shown_in_effect(&self, key: &Key) -> String {
        if key.name != "appendfsync" {
            return self.shown(key);
        }
        let mut resolved = self.clone();
        resolved.appendfsync = Some(self.fsync_policy());
        resolved.shown(key)
    }

    /// Returns keys that match a glob, with their values. Alternative names count as separate keys,
    /// as in Redis.
    pub fn matching(&self, pattern: &[u8]) -> Vec<(&'static str, String)> {
        let matches = |name: &str| glob::matches_ignoring_case(pattern, name.as_bytes());
        let own = keys::all().flat_map(|key| key.spellings().map(move |name| (name, key)));
        let own = own
            .filter(|(name, _)| matches(name))
            .map(|(name, key)| (name, self.shown_in_effect(key)));
        let foreign = ignored::all()
            .filter(|foreign| matches(foreign.name))
            .filter_map(|foreign| Some((foreign.name, self.shown_foreign(&foreign)?)));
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
        let contradictions = check::check(&next, &|_| Some(Origin::ConfigSet));
        if let Some(error) = contradictions.into_iter().next() {
            return Err(refused(first)(error));
        }
        let changed = keys::all().filter(|key| (key.show)(self) != (key.show)(&next));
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
        let setting = Setting::new(name, vec![value.to_owned()], Origin::ConfigSet);
        let key = keys::find(&setting.key);
        if !seen.insert(key.map_or(setting.key.clone(), |key| key.name.to_owned())) {
            return Err(ConfigError::Duplicate);
        }
        let Some(key) = key else {
            return set_without_effect(self, &setting);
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

/// Sets a key to the values of a setting.
pub(crate) fn apply(config: &mut Config, key: &Key, setting: &Setting) -> Result<(), ConfigError> {
    let Setting { values, origin, .. } = setting;
    let words = match key.read {
        Read::One(_) => values.clone(),
        Read::Words(_) => split_again(values, origin)?,
    };
    if values.is_empty() {
        // The error for an empty value describes the valid ones.
        let expected = key.apply(&mut config.clone(), &[""]).err();
        let expected = expected.unwrap_or_else(|| "a value, `\"\"` for none".to_owned());
        return Err(ConfigError::MissingValue {
            origin: origin.clone(),
            key: setting.key.clone(),
            expected,
        });
    }
    if matches!(key.read, Read::One(_)) && words.len() > 1 {
        return Err(ConfigError::SurplusValues {
            origin: origin.clone(),
            key: setting.key.clone(),
            count: words.len(),
            has_comment: words[1].starts_with('#'),
        });
    }
    let given: Vec<&str> = words.iter().map(String::as_str).collect();
    if given == [REDACTED] && is_secret(key.name.as_bytes()) {
        let expected = "the password itself, which CONFIG GET does not show";
        return Err(setting.wrong_value(REDACTED.to_owned(), expected.to_owned()));
    }
    key.apply(config, &given)
        .map_err(|expected| setting.wrong_value(given.join(" "), expected))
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
/// changes a running server expects an effect. Hints about encodings are kept for `CONFIG GET`.
fn set_without_effect(config: &mut Config, setting: &Setting) -> Result<(), ConfigError> {
    let foreign = find_foreign(setting)?;
    let value = setting.values.join(" ");
    match foreign.treatment {
        Treatment::Advice => {
            config.hints.remove(&foreign.current_name());
            if !foreign.holds(&value) {
                config.hints.insert(foreign.current_name(), value);
            }
            Ok(())
        }
        _ if foreign.holds(&value) => Ok(()),
        Treatment::Refused => Err(setting.unsupported(foreign.reason)),
        Treatment::Harmless | Treatment::Warned => Err(ConfigError::WithoutEffect {
            key: setting.key.clone(),
            held: foreign.shown,
            reason: foreign.reason,
        }),
    }
}

/// Finds a key that the server does not have among those of other servers.
pub(crate) fn find_foreign(setting: &Setting) -> Result<Foreign, ConfigError> {
    ignored::find(&setting.key).ok_or_else(|| {
        // In `key=value`, the value could be a password.
        let key = setting.key.split_inclusive('=').next().unwrap_or_default();
        let own = keys::all().flat_map(Key::spellings);
        let foreign = ignored::all().map(|foreign| foreign.name);
        ConfigError::UnknownKey {
            origin: setting.origin.clone(),
            key: key.to_owned(),
            nearest: nearest::nearest(key, own.chain(foreign)),
        }
    })
}
