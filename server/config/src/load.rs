//! Builds the configuration at start. Later settings replace earlier ones, and all errors are
//! collected, so that one start names every line that has to change.

use crate::error::{ConfigError, ERRORS_MAX, Origin};
use crate::ignored::{self, Treatment};
use crate::include::{Expansion, INCLUDE};
use crate::source::{self, Setting};
use crate::{Config, acl_file, check, keys, leftovers, runtime, secret_files, text};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tandem_acl::{DEFAULT_USER, User, is_user_name};

/// Number of errors that are shown of a file that has countless ones.
const ERRORS_SHOWN: usize = 10;
const RENAME_COMMAND: &str = "rename-command";
pub(crate) const USER: &str = "user";
/// Keys that can be repeated, and that `CONFIG` neither shows nor sets.
const DIRECTIVES: [&str; 3] = [INCLUDE, RENAME_COMMAND, USER];

/// Whether the name belongs to a key or directive that has an effect.
pub fn is_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    keys::find(&key).is_some() || DIRECTIVES.contains(&key.as_str())
}

/// Reason why a program that embeds a server rejects a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyRefusal {
    /// The value is invalid.
    Value {
        /// The part that is wrong, without any password.
        found: String,
        /// The expected value: the end of a sentence that begins with "give".
        expected: String,
    },
    /// The key is not allowed. The text says what to do instead.
    Key(&'static str),
}

/// Handles a key and its value for the embedding program. Returns `None` if the key belongs to the server.
pub type TakeKey<'a> = dyn FnMut(&str, &str) -> Option<Result<(), KeyRefusal>> + 'a;

impl Config {
    /// Loads the configuration from the arguments of `tandem server` and the files that they name.
    pub fn load(args: &[String]) -> Result<Self, ConfigError> {
        Self::default().load_over(args, &mut |_, _| None)
    }

    /// Like [`Config::load`], for a program that embeds a server: `self` supplies the defaults, and `take` handles the
    /// program's additional keys.
    pub fn load_over(self, args: &[String], take: &mut TakeKey<'_>) -> Result<Self, ConfigError> {
        let invocation = source::from_arguments(args)?;
        let mut assembly = Assembly::new(self);
        let mut settings = Vec::new();
        if let Some(path) = invocation.file {
            let text = text::read(&path).map_err(|source| ConfigError::ReadFile {
                path: path.clone(),
                source,
            })?;
            settings = source::from_file(&path, &text);
            assembly.config.file = Some(path);
        }
        settings.extend(invocation.settings);
        assembly.apply_all(settings, take);
        assembly.inspect_machine();
        assembly.finish()
    }

    /// Parses the text of a file and the arguments. Reads no other files except included ones.
    pub fn parse(file: Option<(&Path, &str)>, args: &[String]) -> Result<Self, ConfigError> {
        let mut assembly = Assembly::new(Self::default());
        let mut settings = Vec::new();
        if let Some((path, text)) = file {
            settings = source::from_file(path, text.as_bytes());
            assembly.config.file = Some(path.to_owned());
        }
        settings.extend(source::from_arguments(args)?.settings);
        assembly.apply_all(settings, &mut |_, _| None);
        assembly.finish()
    }
}

/// A configuration under construction.
struct Assembly {
    config: Config,
    /// Last setting of each key, by its primary name.
    applied: BTreeMap<&'static str, Setting>,
    /// Last settings of the keys that the server does not have.
    unused: Vec<Setting>,
    users: Vec<Setting>,
    errors: Vec<ConfigError>,
    /// Keys with an error, in backticks.
    failed: Vec<String>,
}

impl Assembly {
    fn new(config: Config) -> Self {
        Self {
            config,
            applied: BTreeMap::new(),
            unused: Vec::new(),
            users: Vec::new(),
            errors: Vec::new(),
            failed: Vec::new(),
        }
    }

    fn apply_all(&mut self, settings: Vec<Setting>, take: &mut TakeKey<'_>) {
        let mut expansion = Expansion::default();
        for setting in settings {
            expansion.push(setting);
        }
        self.errors = expansion.errors;
        for setting in expansion.settings {
            if self.errors.len() >= ERRORS_MAX {
                return;
            }
            let key = format!("`{}`", setting.key);
            if let Err(error) = self.apply(setting, take) {
                self.errors.push(error);
                self.failed.push(key);
            }
        }
        self.check_unused();
        let origin = |key: &str| self.applied.get(key).map(|one| one.origin.clone());
        // A setting that is missing because of an earlier error is not reported again.
        let is_new = |error: &ConfigError| !self.failed.iter().any(|key| error.is_about(key));
        let contradictions = check::check(&self.config, &origin);
        self.errors
            .extend(contradictions.into_iter().filter(is_new));
    }

    fn apply(&mut self, setting: Setting, take: &mut TakeKey<'_>) -> Result<(), ConfigError> {
        if self.config.hub || ignored::find(&setting.key).is_none() {
            setting.check()?;
        }
        if let Some(taken) = take(&setting.key, &setting.values.join(" ")) {
            return taken.map_err(|refusal| match refusal {
                KeyRefusal::Value { found, expected } => setting.wrong_value(found, expected),
                KeyRefusal::Key(reason) => setting.unsupported(reason),
            });
        }
        if let Some(key) = keys::find(&setting.key) {
            runtime::apply(&mut self.config, key, &setting)?;
            let earlier = self.applied.get(key.name);
            self.config
                .warnings
                .extend(setting.pika_precedence_warning(earlier));
            self.config.named.insert(key.name);
            self.applied.insert(key.name, setting);
        } else if setting.key == RENAME_COMMAND {
            let renamed = match setting.values.as_slice() {
                [old, new] => self.config.command_names.rename(old, new),
                _ => Err("a command and its new name, or `\"\"` to disable it"),
            };
            renamed.map_err(|expected| setting.malformed(expected))?;
        } else if setting.key == USER {
            self.users.push(setting);
        } else {
            runtime::find_foreign(&setting)?;
            // Every `loadmodule` line is reported, not only the last one.
            self.unused
                .retain(|one| one.key != setting.key || one.key == "loadmodule");
            self.unused.push(setting);
        }
        Ok(())
    }

    /// Refuses or reports the keys without effect. Harmless ones share one warning.
    fn check_unused(&mut self) {
        let mut harmless = Vec::new();
        for setting in &self.unused {
            let Setting { key, origin, .. } = setting;
            let value = setting.values.join(" ");
            let Some(foreign) = ignored::find(key).filter(|one| !one.holds(&value)) else {
                continue;
            };
            match foreign.treatment {
                Treatment::Refused if !value.is_empty() => {
                    self.errors.push(setting.unsupported(foreign.reason));
                }
                Treatment::Warned if !value.is_empty() => {
                    let warning = format!("{origin}: `{key}` has no effect: {}", foreign.reason);
                    self.config.warnings.push(warning);
                }
                _ => harmless.push(key.as_str()),
            }
        }
        if !harmless.is_empty() {
            let keys = harmless.join(", ");
            let warning = format!("these keys are not needed and have no effect: {keys}");
            self.config.warnings.push(warning);
        }
    }

    /// Reads and checks the local files that the configuration refers to.
    fn inspect_machine(&mut self) {
        self.resolve_paths();
        self.errors.extend(secret_files::read_all(&mut self.config));
        let config = &mut self.config;
        let dir = self.applied.get("dir").map(|setting| &setting.origin);
        match leftovers::check(config, dir, &self.unused) {
            Ok(warning) => config.warnings.extend(warning),
            Err(error) => self.errors.push(error),
        }
        // The file is loaded later. Its errors are added here so that one start shows all.
        if !self.errors.is_empty()
            && let Some(path) = &config.aclfile
            && let Err(error) =
                acl_file::read(path).and_then(|text| acl_file::parse(path, &text, config))
        {
            self.errors.push(ConfigError::Users(error.to_string()));
        }
        let expects_others =
            config.file.is_some() || config.requirepass.is_some() || !config.protected_mode;
        if expects_others && !config.hub && !self.applied.contains_key("bind") {
            config.warnings.push(
                "`bind` is not set, so only this machine can connect; to listen on all addresses \
                 as Redis and Pika do, set `bind * -::*`"
                    .to_owned(),
            );
        }
    }

    /// Resolves relative paths against `dir`, which Redis makes its working directory.
    fn resolve_paths(&mut self) {
        let config = &mut self.config;
        if self.applied.get("dir").is_none_or(|dir| dir.key != "dir") {
            return;
        }
        let Ok(dir) = std::path::absolute(&config.dir) else {
            return;
        };
        let resolve = |path: &mut PathBuf| *path = dir.join(&*path);
        config.pidfile.iter_mut().for_each(resolve);
        config.unixsocket.iter_mut().for_each(resolve);
        // For these keys, paths from the working directory have to stay valid.
        for (key, path) in [
            ("aclfile", &mut config.aclfile),
            ("logfile", &mut config.logfile),
            ("tls-ca-cert-file", &mut config.tls_ca_cert_file),
            ("tls-cert-file", &mut config.tls_cert_file),
            ("tls-key-file", &mut config.tls_key_file),
        ] {
            let origin = self.applied.get(key).map(|setting| &setting.origin);
            if let (Some(Origin::File { .. }), Some(path)) = (origin, path)
                && !path.exists()
                && dir.join(&*path).parent().is_some_and(Path::is_dir)
            {
                resolve(path);
            }
        }
    }

    /// Applies a `user` line, which depends on the final passwords and `acl-pubsub-default`.
    fn define_user(&mut self, setting: &Setting) -> Result<(), ConfigError> {
        let config = &mut self.config;
        let invalid = |problem: &str, remedy: &str| ConfigError::Combination {
            origin: setting.origin.clone(),
            problem: problem.to_owned(),
            remedy: remedy.to_owned(),
        };
        // With no-break spaces, the whole line would be taken for the name.
        let is_name = |name: &str| is_user_name(name) && !name.contains(char::is_whitespace);
        let named = setting.values.split_first();
        let Some((name, rules)) = named.filter(|(name, _)| is_name(name)) else {
            return Err(setting.malformed("a name without blanks, and its rules"));
        };
        let rules = rules.iter().map(String::as_bytes);
        let user = User::from_file(rules, config.acl_pubsub_default).map_err(|error| {
            let problem = format!("`user`, rule {}: {}", error.position, error.reason);
            invalid(&problem, "correct or remove the rule")
        })?;
        if name == DEFAULT_USER && config.implies_default_user(&user) {
            config.users.remove(name);
            if user.is_open() && config.requirepass.is_some() {
                config.warnings.push(format!(
                    "{}: `nopass` has no effect: `requirepass` protects the user `default`",
                    setting.origin
                ));
            }
            return Ok(());
        }
        if name == DEFAULT_USER && config.reserves_default_user() {
            return Err(invalid(
                "`user default` differs from the user that `requirepass` defines, which has all \
                 permissions and which hubs and operators need",
                "remove this line, or remove `requirepass` from a server without a hub or operator",
            ));
        }
        config.users.insert(name.clone(), user);
        Ok(())
    }

    fn finish(mut self) -> Result<Config, ConfigError> {
        for setting in std::mem::take(&mut self.users) {
            let defined = self.define_user(&setting);
            self.errors.extend(defined.err());
        }
        if self.errors.len() >= ERRORS_MAX {
            self.errors.truncate(ERRORS_SHOWN);
            return Err(ConfigError::Countless(self.errors));
        }
        if self.errors.len() > 1 {
            return Err(ConfigError::Several(self.errors));
        }
        let warnings = check::warnings(&self.config);
        self.config.warnings.extend(warnings);
        self.errors.pop().map_or(Ok(self.config), Err)
    }
}
