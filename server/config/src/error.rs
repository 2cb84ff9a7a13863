//! Errors in the configuration, each with its location and a remedy.

use std::fmt;
use std::path::PathBuf;
use thiserror::Error;

/// Where a setting was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// In a file.
    File {
        path: PathBuf,
        /// Line number, starting at 1.
        line: usize,
    },
    /// On the command line.
    Arguments,
    /// By `CONFIG SET`.
    ConfigSet,
    /// Nowhere: the default applies.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "`{}` line {line}", path.display()),
            Self::Arguments => f.write_str("command line"),
            Self::ConfigSet => f.write_str("CONFIG SET"),
            Self::Default => f.write_str("configuration"),
        }
    }
}

/// Reason why a configuration was rejected. Each message contains the location, the key and the
/// remedy, but never a password.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("failed to read configuration file `{}`", path.display())]
    ReadFile {
        path: PathBuf,
        source: std::io::Error,
    },
    /// A password file cannot be read.
    #[error(
        "failed to read the password file `{}` of `{key}`; give a file that this user may read, or \
         remove the key", path.display()
    )]
    ReadSecret {
        /// Key that names the file.
        key: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// A password file is empty.
    #[error(
        "the password file `{}` of `{key}` holds no password; put it on the first line, or remove the \
         key", path.display()
    )]
    EmptySecret {
        /// Key that names the file.
        key: &'static str,
        path: PathBuf,
    },
    /// A line has unbalanced quotes.
    #[error(
        "{}a quote is not closed, or closed inside a word; write key \"value\"",
        at(origin)
    )]
    UnbalancedQuotes { origin: Origin },
    /// An argument does not belong to a key.
    #[error("command line: `{argument}` is not a key; use --KEY VALUE")]
    StrayArgument { argument: String },
    /// There is more than one configuration file.
    #[error("command line: `{first}` and `{second}` both name a configuration file; give one")]
    SecondFile { first: String, second: String },
    /// The key does not exist.
    #[error("{}`{key}` is not a configuration key; {}", at(origin), advice(*nearest))]
    UnknownKey {
        origin: Origin,
        key: String,
        /// Known key with a similar name.
        nearest: Option<&'static str>,
    },
    /// The key belongs to another server, and ignoring it would be dangerous.
    #[error("{}`{key}` is not supported: {reason}", at(origin))]
    UnsupportedKey {
        origin: Origin,
        key: String,
        /// Explanation, with an alternative.
        reason: &'static str,
    },
    /// `CONFIG SET` cannot change a key of another server, because it has no effect here.
    #[error("can't set immutable config; `{key}` {}: {reason}", held_text(*held))]
    WithoutEffect {
        key: String,
        /// Value that always applies here, if there is one.
        held: Option<&'static str>,
        /// Explanation, with an alternative.
        reason: &'static str,
    },
    /// The key has no value.
    #[error("{}`{key}` has no value; give {expected}", at(origin))]
    MissingValue {
        origin: Origin,
        key: String,
        /// Description of valid values.
        expected: String,
    },
    /// The key has too many values.
    #[error("{}`{key}` takes one value, not {count}; {}", at(origin), surplus_advice(*has_comment))]
    SurplusValues {
        origin: Origin,
        key: String,
        count: usize,
        /// Whether the additional values look like a comment.
        has_comment: bool,
    },
    /// The value is invalid.
    #[error("{}`{key}` cannot be `{value}`; give {expected}", at(origin))]
    WrongValue {
        origin: Origin,
        key: String,
        value: String,
        /// Description of valid values.
        expected: String,
    },
    /// A line cannot be read, for a reason that is explained without its values.
    #[error("{}`{key}` is invalid; give {expected}", at(origin))]
    Malformed {
        origin: Origin,
        key: String,
        /// Description of valid values.
        expected: &'static str,
    },
    /// An included file cannot be read.
    #[error(
        "{origin}: failed to include `{}`: {cause}; correct the path or remove the line",
        path.display()
    )]
    Include {
        origin: Origin,
        path: PathBuf,
        cause: std::io::Error,
    },
    /// The file of `aclfile` is invalid.
    #[error("{0}")]
    Users(String),
    /// There are several errors, which are shown on one line each.
    #[error("the configuration has {} errors:{}", .0.len(), listed(.0))]
    Several(Vec<Self>),
    /// There are so many errors that the search has ended. The first ones are shown.
    #[error(
        "the configuration has at least {ERRORS_MAX} errors; check that this is the right file. The first are:{}",
        listed(.0)
    )]
    Countless(Vec<Self>),
    /// Settings contradict each other.
    #[error("{}{problem}; {remedy}", at(origin))]
    Combination {
        /// Location of one of the settings.
        origin: Origin,
        /// Description that names the keys.
        problem: String,
        remedy: String,
    },
    /// A `CONFIG SET` contains the key twice.
    #[error("duplicate parameter; give it once")]
    Duplicate,
    /// `CONFIG SET` cannot change the key.
    #[error("can't set immutable config; {remedy}")]
    NotSettable { remedy: String },
}

impl ConfigError {
    /// Whether this is a contradiction whose description contains the text.
    pub(crate) fn is_about(&self, text: &str) -> bool {
        matches!(self, Self::Combination { problem, .. } if problem.contains(text))
    }
}

/// Number of errors at which the search for more ends.
pub(crate) const ERRORS_MAX: usize = 100;

fn listed(errors: &[ConfigError]) -> String {
    let line = |error: &ConfigError| match std::error::Error::source(error) {
        Some(cause) => format!("\n  {error}: {cause}"),
        None => format!("\n  {error}"),
    };
    errors.iter().map(line).collect()
}

/// Reason why a `CONFIG SET` was rejected. The message begins with Redis's wording, which tools and users search for.
#[derive(Debug, Error)]
pub struct SetError {
    /// The key as the client spelled it.
    pub argument: String,
    pub reason: Box<ConfigError>,
}

impl fmt::Display for SetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { argument, reason } = self;
        if let ConfigError::UnknownKey { nearest, .. } = &**reason {
            let advice = advice(*nearest);
            return write!(
                f,
                "Unknown option or number of arguments for CONFIG SET - '{argument}'; {advice}"
            );
        }
        write!(
            f,
            "CONFIG SET failed (possibly related to argument '{argument}') - {reason}"
        )
    }
}

/// Formats the location at the beginning of a message. `CONFIG SET` needs none.
fn at(origin: &Origin) -> String {
    match origin {
        Origin::ConfigSet => String::new(),
        place => format!("{place}: "),
    }
}

fn advice(nearest: Option<&'static str>) -> String {
    match nearest {
        Some(key) => format!("did you mean `{key}`?"),
        None => "remove it; `CONFIG GET *` lists the valid keys".to_owned(),
    }
}

fn held_text(held: Option<&str>) -> String {
    match held {
        Some("") => "is always empty".to_owned(),
        Some(value) => format!("is always `{value}`"),
        None => "has no effect".to_owned(),
    }
}

fn surplus_advice(has_comment: bool) -> &'static str {
    if has_comment {
        "put the comment on a line of its own"
    } else {
        "put a value with blanks into double quotes"
    }
}
