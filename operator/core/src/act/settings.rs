//! Applies live settings to an instance, so that a refused one does not block the others.
//!
//! ```text
//! all together ─ refused ─▶ each alone ─ some are refused ─▶ those together, without one of them at a time
//! ```

use std::collections::BTreeMap;

use tandem_api::instances::live_key;
use tandem_proto::Code;

use crate::instance_client::{Error, Failure, InstanceClient};

type Settings = BTreeMap<String, String>;

/// The key whose default a server lowers at its start, to fit its limit of open files.
const CLIENTS_KEY: &str = "maxclients";

/// The commands that change the configuration of an instance.
pub(super) trait Configurable {
    /// Applies all settings or none. Returns the reason if the instance refuses them.
    async fn set(&mut self, settings: &Settings) -> Result<Option<String>, Error>;

    /// Returns the current value of a numeric key.
    async fn number(&mut self, key: &str) -> Result<Option<u32>, Error>;
}

impl Configurable for InstanceClient {
    async fn set(&mut self, settings: &Settings) -> Result<Option<String>, Error> {
        match self.configure(settings).await {
            Err(Error::Command {
                source: Failure::Refused(refusal),
                ..
            }) if refusal.code == Code::Err => Ok(Some(refusal.text.into_owned())),
            outcome => outcome.map(|()| None),
        }
    }

    async fn number(&mut self, key: &str) -> Result<Option<u32>, Error> {
        let value = self.setting(key).await?;
        Ok(value.and_then(|it| it.parse().ok()))
    }
}

/// Applies as many settings as the instance accepts. Returns the other keys, each with the reason.
pub(super) async fn apply(
    instance: &mut impl Configurable,
    settings: &Settings,
) -> Result<BTreeMap<String, String>, Error> {
    let mut refused = BTreeMap::new();
    if instance.set(settings).await?.is_none() {
        return Ok(refused);
    }
    for (key, value) in settings {
        if let Some(reason) = set_one(instance, key, value).await? {
            refused.insert(key.clone(), reason);
        }
    }
    // Some keys may be valid only together.
    let keys: Vec<String> = refused.keys().cloned().collect();
    for left_out in std::iter::once(None).chain(keys.iter().map(Some)) {
        let mut group = settings.clone();
        group.retain(|key, _| refused.contains_key(key) && Some(key) != left_out);
        if group.len() > 1 && instance.set(&group).await?.is_none() {
            refused.retain(|key, _| !group.contains_key(key));
            break;
        }
    }
    Ok(refused)
}

async fn set_one(
    instance: &mut impl Configurable,
    key: &str,
    value: &str,
) -> Result<Option<String>, Error> {
    let refusal = instance.set(&only(key, value)).await?;
    let is_default = live_key(key).is_some_and(|it| it.default == value);
    if refusal.is_none() || key != CLIENTS_KEY || !is_default {
        return Ok(refusal);
    }
    let (Some(current), Ok(default)) = (instance.number(key).await?, value.parse()) else {
        return Ok(refusal);
    };
    raise_clients(instance, current, default).await?;
    Ok(None)
}

/// Sets the highest `maxclients` below `refused` that the instance accepts, which is what its default amounts to. No
/// reply has that number, so this bisects. The value only rises, and so no client is turned away meanwhile.
async fn raise_clients(
    instance: &mut impl Configurable,
    mut accepted: u32,
    mut refused: u32,
) -> Result<(), Error> {
    while refused.saturating_sub(accepted) > 1 {
        let middle = accepted.midpoint(refused);
        let settings = only(CLIENTS_KEY, &middle.to_string());
        match instance.set(&settings).await? {
            None => accepted = middle,
            Some(_) => refused = middle,
        }
    }
    Ok(())
}

fn only(key: &str, value: &str) -> Settings {
    Settings::from([(key.to_owned(), value.to_owned())])
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tandem_config::Config;

    use super::*;

    impl Configurable for Config {
        async fn set(&mut self, settings: &Settings) -> Result<Option<String>, Error> {
            let pairs = settings.iter().map(|(key, value)| (&**key, &**value));
            let outcome = Config::set(self, &pairs.collect::<Vec<_>>());
            Ok(outcome.err().map(|error| error.to_string()))
        }

        async fn number(&mut self, key: &str) -> Result<Option<u32>, Error> {
            Ok(self.get(key).and_then(|it| it.parse().ok()))
        }
    }

    /// Applies settings to a server with `maxclients 500` and room for 4,321 clients. Returns its configuration, and
    /// the refused keys.
    fn applied(pairs: &[(&str, &str)]) -> (Config, Vec<String>) {
        let arguments = ["--maxclients", "500", "--server-id", "1"].map(String::from);
        let mut config = Config::parse(None, &arguments).unwrap();
        config.fit_clients(4321);
        let settings = pairs.iter().flat_map(|(key, value)| only(key, value));
        let refused = apply(&mut config, &settings.collect()).now_or_never();
        (config, refused.unwrap().unwrap().into_keys().collect())
    }

    #[test]
    fn a_refused_setting_does_not_block_the_others() {
        let (config, refused) = applied(&[("hz", "20"), ("maxclients", "5000"), ("timeout", "7")]);
        assert_eq!(refused, ["maxclients"]);
        let values = ["hz", "maxclients", "timeout"].map(|key| config.get(key).unwrap());
        assert_eq!(values, ["20", "500", "7"]);
    }

    #[test]
    fn keys_that_are_valid_only_together_apply_beside_a_refused_one() {
        let (config, refused) = applied(&[
            ("double-master-ip", "peer"),
            ("double-master-port", "6379"),
            ("double-master-server-id", "2"),
            ("maxclients", "5000"),
        ]);
        assert_eq!(refused, ["maxclients"]);
        assert!(config.double_master().is_some());
    }

    #[test]
    fn the_default_of_maxclients_fits_the_limit_of_open_files_as_at_a_start() {
        let (config, refused) = applied(&[("maxclients", "10000")]);
        assert_eq!((config.maxclients, refused), (4321, Vec::new()));
    }
}
