//! Splits configuration files and arguments into keys and values, without knowing the keys.

use crate::error::{ConfigError, Origin};
use crate::secret::is_secret;
use crate::text;
use std::path::{Path, PathBuf};
use tandem_proto::words;

/// A key and its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    /// Name in lower case.
    pub(crate) key: String,
    pub(crate) values: Vec<String>,
    pub(crate) origin: Origin,
    /// Whether it is a line in Pika's form, `key : value`.
    is_pika: bool,
    flaw: Option<Flaw>,
}

/// Reason why the values of a line are unreliable. It matters only if the key has an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    Quotes,
    Encoding,
    /// In `key :value`, the colon may be a separator or a part of the value.
    Colon,
}

impl Setting {
    pub(crate) fn new(key: &str, values: Vec<String>, origin: Origin) -> Self {
        Self {
            key: key.to_ascii_lowercase(),
            values,
            origin,
            is_pika: false,
            flaw: None,
        }
    }

    /// Fails if the values could not be read.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        match self.flaw {
            None => Ok(()),
            Some(Flaw::Quotes) => Err(ConfigError::UnbalancedQuotes {
                origin: self.origin.clone(),
            }),
            Some(Flaw::Encoding) => Err(self.malformed("a value in UTF-8")),
            Some(Flaw::Colon) => Err(self.malformed(
                "`\":VALUE\"` if the value begins with a colon, and otherwise `: VALUE`",
            )),
        }
    }

    /// Returns an error that does not show the values.
    pub(crate) fn malformed(&self, expected: &'static str) -> ConfigError {
        ConfigError::Malformed {
            origin: self.origin.clone(),
            key: self.key.clone(),
            expected,
        }
    }

    /// Returns the error for an invalid value, which it shows.
    pub(crate) fn wrong_value(&self, value: String, expected: String) -> ConfigError {
        ConfigError::WrongValue {
            origin: self.origin.clone(),
            key: self.key.clone(),
            value,
            expected,
        }
    }

    /// Returns the error for a key that cannot be ignored.
    pub(crate) fn unsupported(&self, reason: &'static str) -> ConfigError {
        ConfigError::UnsupportedKey {
            origin: self.origin.clone(),
            key: self.key.clone(),
            reason,
        }
    }

    /// Returns a warning if Pika would have used the earlier setting of the same key.
    pub(crate) fn pika_precedence_warning(&self, earlier: Option<&Self>) -> Option<String> {
        let earlier = earlier.filter(|one| one.is_pika && one.values != self.values)?;
        self.is_pika.then(|| {
            format!(
                "{}: `{}` replaces the value of {}, which Pika would use; remove one of the lines",
                self.origin, self.key, earlier.origin
            )
        })
    }
}

/// Contents of the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Invocation {
    pub(crate) file: Option<PathBuf>,
    pub(crate) settings: Vec<Setting>,
}

/// Parses `[FILE] [--config FILE] [--KEY VALUE...]...`. `--KEY=VALUE` takes the value literally,
/// even if it begins with `--`. As in Redis, `--KEY VALUE` can also be a single argument.
pub(crate) fn from_arguments(args: &[String]) -> Result<Invocation, ConfigError> {
    let mut invocation = Invocation {
        file: None,
        settings: Vec::new(),
    };
    let mut args = args.iter().peekable();
    if let Some(first) = args.next_if(|first| !first.starts_with("--")) {
        invocation.file = Some(PathBuf::from(first));
    }
    while let Some(argument) = args.next() {
        let stray = || ConfigError::StrayArgument {
            argument: argument.clone(),
        };
        let option = argument.strip_prefix("--").ok_or_else(stray)?;
        let (key, rest) = option.split_at(option.find(['=', ' ']).unwrap_or(option.len()));
        let (mut values, flaw) = match rest.strip_prefix('=') {
            Some(value) => (vec![value.to_owned()], None),
            None => split_quoted(rest),
        };
        if key.is_empty() {
            return Err(stray());
        }
        if values.is_empty() {
            while let Some(value) = args.next_if(|next| !next.starts_with("--")) {
                values.push(value.clone());
            }
        }
        if key.eq_ignore_ascii_case("config") {
            take_file(&mut invocation, values)?;
        } else {
            invocation.settings.push(Setting {
                flaw,
                ..Setting::new(key, values, Origin::Arguments)
            });
        }
    }
    Ok(invocation)
}

fn take_file(invocation: &mut Invocation, values: Vec<String>) -> Result<(), ConfigError> {
    let mut values = values.into_iter();
    let file = values
        .next()
        .filter(|file| !file.is_empty())
        .ok_or(ConfigError::MissingValue {
            origin: Origin::Arguments,
            key: "config".to_owned(),
            expected: "the path of a configuration file".to_owned(),
        })?;
    if let Some(argument) = values.next() {
        return Err(ConfigError::StrayArgument { argument });
    }
    if let Some(first) = &invocation.file {
        let first = first.display().to_string();
        return Err(ConfigError::SecondFile {
            first,
            second: file,
        });
    }
    invocation.file = Some(PathBuf::from(file));
    Ok(())
}

/// Syntax of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `key value...`
    Redis,
    /// `key : value`, `key: value` or `key:value`
    Pika,
    /// `key :value`
    Either,
}

/// Parses normalized text: lines in the form of Redis or Pika, empty lines and comments. Pika's
/// `key :` stands for the default, and is skipped.
pub(crate) fn from_file(path: &Path, text: &[u8]) -> Vec<Setting> {
    let texts: Vec<_> = text::lines(text).map(String::from_utf8_lossy).collect();
    let lines: Vec<_> = texts.iter().map(|text| split_key(text)).collect();
    let has = |wanted| lines.iter().flatten().any(|(.., form)| *form == wanted);
    let (has_redis, has_pika) = (has(Form::Redis), has(Form::Pika));
    let mut settings = Vec::new();
    for (index, (line, bytes)) in lines.iter().zip(text::lines(text)).enumerate() {
        let Some((key, rest, form)) = *line else {
            continue;
        };
        let origin = Origin::File {
            path: path.to_owned(),
            line: index + 1,
        };
        let mut setting = Setting::new(key, Vec::new(), origin);
        let is_doubtful = form == Form::Either && takes_any_text(&setting.key);
        setting.is_pika = match form {
            // The other lines show which server the file was written for.
            Form::Either if is_doubtful => has_pika,
            Form::Either => !rest.starts_with("::"),
            _ => form == Form::Pika,
        };
        (setting.values, setting.flaw) = if setting.is_pika {
            split_pika(&setting.key, rest[1..].trim_start())
        } else {
            split_quoted(rest)
        };
        if str::from_utf8(bytes).is_err() {
            setting.flaw = Some(Flaw::Encoding);
        } else if is_doubtful && has_redis && has_pika {
            setting.flaw = Some(Flaw::Colon);
        }
        if !(setting.is_pika && setting.values.is_empty()) {
            settings.push(setting);
        }
    }
    settings
}

/// Splits a line into its key and the rest. Returns `None` for an empty line or a comment.
fn split_key(line: &str) -> Option<(&str, &str, Form)> {
    // Files that were joined have byte order marks in the middle.
    let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    if line.is_empty() || line.starts_with('#') {
        return None;
    }
    let key_end = line.find(|c: char| c.is_whitespace() || c == ':');
    let (key, after_key) = line.split_at(key_end.unwrap_or(line.len()));
    let rest = after_key.trim_start();
    let form = match rest.strip_prefix(':') {
        None => Form::Redis,
        Some(_) if after_key.starts_with(':') => Form::Pika,
        Some(value) if value.chars().next().is_none_or(char::is_whitespace) => Form::Pika,
        Some(_) => Form::Either,
    };
    Some((key.trim_matches(['"', '\'']), rest, form))
}

/// Whether a value of the key can begin with a single colon.
fn takes_any_text(key: &str) -> bool {
    let ends = ["dir", "file", "masteruser", "primaryuser", "socket"];
    is_secret(key.as_bytes()) || ends.iter().any(|end| key.ends_with(end))
}

/// Splits values by the quoting rules of Redis.
fn split_quoted(text: &str) -> (Vec<String>, Option<Flaw>) {
    let (mut values, mut flaw) = (Vec::new(), None);
    let split = words::split(text.as_bytes(), |word| {
        if str::from_utf8(word).is_err() {
            flaw = Some(Flaw::Encoding);
        }
        values.push(String::from_utf8_lossy(word).into_owned());
    });
    match split {
        Ok(()) => (values, flaw),
        Err(_) => (vec![text.to_owned()], Some(Flaw::Quotes)),
    }
}

/// Splits the values of a line of Pika, in which a quote is an ordinary character. Only quotes
/// around a whole value are removed.
fn split_pika(key: &str, text: &str) -> (Vec<String>, Option<Flaw>) {
    let is_quoted = |word: &str| {
        let is_between = |quote| word.len() > 1 && word.starts_with(quote) && word.ends_with(quote);
        is_between('"') || is_between('\'')
    };
    if is_quoted(text) || text.split_whitespace().any(is_quoted) {
        return split_quoted(text);
    }
    // Pika's units are powers of 1024.
    if key == "binlog-file-size" && text.ends_with(['K', 'M', 'G', 'k', 'm', 'g']) {
        return (vec![format!("{text}b")], None);
    }
    (text.split_whitespace().map(str::to_owned).collect(), None)
}
