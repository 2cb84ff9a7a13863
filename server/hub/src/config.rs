//! Configuration of a hub node: the keys of `pika_hub.conf`, and those of its server.

use crate::registry::Member;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tandem_config::{
    BindAddress, BootRole, Config, ConfigError, KeyRefusal, LogLevel, OnLostPlace, SERVER_ID_MAX,
    Secret, is_host,
};
use tandem_proto::{Address, ServerId};

/// Port of the server, if `port` is not set.
const SERVER_PORT: u16 = 7868;

/// Server keys that a hub refuses, each with the remedy.
const REFUSED: [(&str, &str); 15] = [
    ("dir", "all files are in `floyd-path`; remove the key"),
    ("db-path", "all files are in `floyd-path`; remove the key"),
    ("hub", AGREED),
    ("boot-role", AGREED),
    ("cluster-id", AGREED),
    ("replicaof", AGREED),
    ("slaveof", AGREED),
    ("masterauth", AGREED),
    ("primaryauth", AGREED),
    ("masterauth-file", AGREED),
    ("double-master-ip", AGREED),
    ("double-master-port", AGREED),
    ("double-master-server-id", AGREED),
    ("replica-priority", AGREED),
    (
        "rename-command",
        "the nodes need the commands of each other; remove the key",
    ),
];
const AGREED: &str = "the nodes of a hub agree on it; remove the key";

/// Configuration of a node.
#[derive(Debug, Clone)]
pub struct HubConfig {
    /// Address at which the other nodes reach this one. They and the members reach its server at the same host.
    pub(crate) address: Address,
    /// Port for administration.
    pub(crate) sdk_port: u16,
    /// Directory of all files.
    pub(crate) path: PathBuf,
    /// Addresses of the nodes that form the hub on the first start.
    pub(crate) nodes: Vec<Address>,
    /// Members that the hub has on its first start, by server id.
    pub(crate) members: BTreeMap<ServerId, Member>,
    /// Configuration of the server in this node.
    pub server: Config,
    /// Limits of the log file.
    pub rolling: Rolling,
}

/// Limits at which the log file is rotated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rolling {
    /// Largest size of a file.
    pub bytes_max: Option<u64>,
    /// Longest time for which a file is written.
    pub age_max: Option<Duration>,
}

/// The refusal of a member that is better protected than the hub, which would hold its data and its password.
pub(crate) const UNPROTECTED: &str = "a member has a password, and the hub has none";
pub(crate) const PROTECTION: &str = "set the same `requirepass` on all nodes of the hub";

/// Server settings that come from keys of `pika_hub`.
struct ServerSettings {
    on_lost_place: Option<OnLostPlace>,
    level: Option<LogLevel>,
    log_path: Option<PathBuf>,
}

impl HubConfig {
    /// Reads `[FILE] [--KEY VALUE]...`.
    pub fn load(args: &[String]) -> Result<Self, ConfigError> {
        let mut hub = Self {
            address: Address {
                host: "127.0.0.1".to_owned(),
                port: 8901,
            },
            sdk_port: 6868,
            path: PathBuf::from("./floyd"),
            nodes: Vec::new(),
            members: BTreeMap::new(),
            server: Config::default(),
            rolling: Rolling::default(),
        };
        let mut settings = ServerSettings {
            on_lost_place: None,
            level: None,
            log_path: None,
        };
        let defaults = Config {
            port: SERVER_PORT,
            bind: Vec::new(),
            server_id: ServerId(SERVER_ID_MAX),
            hub: true,
            boot_role: BootRole::Waiting,
            ..Config::default()
        };
        let mut server = defaults.load_over(args, &mut |key, value| {
            let refused = REFUSED.iter().find(|(name, _)| *name == key);
            let refused = refused.map(|(_, reason)| Err(KeyRefusal::Key(reason)));
            refused.or_else(|| hub.apply(key, value, &mut settings).transpose())
        })?;
        // `CONFIG REWRITE` of the server would add the keys that are derived below.
        server.file = None;
        server.on_lost_place = settings.on_lost_place.unwrap_or(server.on_lost_place);
        server.loglevel = settings.level.unwrap_or(server.loglevel);
        server.logfile = server.logfile.or(settings.log_path);
        if server.logfile.is_none() && hub.rolling != Rolling::default() {
            let warning =
                "`max-log-file-size` and `log-file-time-to-roll` have no effect: set `log-path`";
            server.warnings.push(warning.to_owned());
        }
        server.dir = hub.path.join("data");
        if server.requirepass.is_none() && hub.members.values().any(|it| it.password.is_some()) {
            return Err(ConfigError::Combination {
                origin: tandem_config::Origin::Default,
                problem: UNPROTECTED.to_owned(),
                remedy: PROTECTION.to_owned(),
            });
        }
        if server.bind.is_empty() {
            server.bind = bind(&hub.address.host);
        }
        if server.replica_announce_ip.is_none() {
            server.replica_announce_ip = Some(hub.address.host.clone());
        }
        if hub.nodes.is_empty() {
            hub.nodes.push(hub.address.clone());
        }
        hub.server = server;
        Ok(hub)
    }

    /// Applies a key of the hub. Returns `None` for a key of the server.
    fn apply(
        &mut self,
        key: &str,
        value: &str,
        settings: &mut ServerSettings,
    ) -> Result<Option<()>, KeyRefusal> {
        match key {
            // Names the file itself.
            "conf-path" => {}
            "floyd-servers" => self.nodes = list(value, address)?,
            "floyd-local-ip" => self.address.host = host(value)?,
            "floyd-local-port" => self.address.port = port(value)?,
            "floyd-path" => self.path = PathBuf::from(value),
            "sdk-port" => self.sdk_port = port(value)?,
            "pika-servers" => self.members = list(value, member)?.into_iter().collect(),
            "binlog-offset-absolute-consistency" => {
                let choice = [("yes", OnLostPlace::Report), ("no", OnLostPlace::Merge)];
                settings.on_lost_place = Some(choose(value, &choice)?);
            }
            "info-log-level" => {
                let problems = ["2", "3", "4"].map(|name| (name, LogLevel::Warning));
                let choice = [&[("1", LogLevel::Notice)], &problems[..]].concat();
                settings.level = Some(choose(value, &choice)?);
            }
            "log-path" => settings.log_path = Some(PathBuf::from(value).join("tandem-hub.log")),
            "max-log-file-size" => self.rolling.bytes_max = limit(value, "bytes")?,
            "log-file-time-to-roll" => {
                self.rolling.age_max = limit(value, "seconds")?.map(Duration::from_secs);
            }
            _ => return Ok(None),
        }
        Ok(Some(()))
    }
}

/// Returns the addresses to listen on: that of the node, and loopback.
fn bind(host: &str) -> Vec<BindAddress> {
    let own: Option<IpAddr> = host.parse().ok();
    let loopback = IpAddr::from([127, 0, 0, 1]);
    let all = match own {
        Some(own) if own.is_loopback() => vec![own],
        Some(own) => vec![own, loopback],
        // A host name is not resolved here, because its address can change.
        None => vec![IpAddr::from([0, 0, 0, 0])],
    };
    let is_optional = false;
    all.into_iter()
        .map(|ip| BindAddress { ip, is_optional })
        .collect()
}

fn invalid(found: &str, expected: &str) -> KeyRefusal {
    KeyRefusal::Value {
        found: found.to_owned(),
        expected: expected.to_owned(),
    }
}

fn port(text: &str) -> Result<u16, KeyRefusal> {
    text.parse()
        .map_err(|_| invalid(text, "a port from 1 to 65535"))
}

/// Reads a number; `None` for 0.
fn limit(text: &str, unit: &str) -> Result<Option<u64>, KeyRefusal> {
    let number = text.parse();
    let number =
        number.map_err(|_| invalid(text, &format!("a number of {unit}, or 0 for no limit")))?;
    Ok(Some(number).filter(|number| *number > 0))
}

fn host(text: &str) -> Result<String, KeyRefusal> {
    if is_host(text) {
        Ok(text.to_owned())
    } else {
        Err(invalid(text, "a host name or an IP address"))
    }
}

fn choose<T: Copy>(text: &str, choice: &[(&str, T)]) -> Result<T, KeyRefusal> {
    let found = choice.iter().find(|(name, _)| *name == text);
    found.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choice.iter().map(|(name, _)| *name).collect();
        invalid(text, &names.join(" or "))
    })
}

/// Parses a comma-separated list.
fn list<T>(text: &str, item: impl Fn(&str) -> Result<T, KeyRefusal>) -> Result<Vec<T>, KeyRefusal> {
    let items = text.split(',').map(str::trim);
    items.filter(|text| !text.is_empty()).map(item).collect()
}

/// Reads `HOST:PORT`.
pub(crate) fn address(text: &str) -> Result<Address, KeyRefusal> {
    let parts = text.rsplit_once(':');
    let address = parts.and_then(|(host, port)| parse_address(host, port));
    address.ok_or_else(|| invalid(text, "HOST:PORT"))
}

/// Returns the address if both of its parts are valid.
pub(crate) fn parse_address(host: &str, port: &str) -> Option<Address> {
    let port = port.parse().ok().filter(|port| *port != 0)?;
    is_host(host).then(|| Address {
        host: host.to_owned(),
        port,
    })
}

/// Reads `HOST:PORT:SERVER_ID[:PASSWORD]`.
fn member(text: &str) -> Result<(ServerId, Member), KeyRefusal> {
    let mut parts = text.splitn(4, ':');
    let mut next = || parts.next().unwrap_or_default();
    let (host, port, id) = (next(), next(), next());
    let shown = format!("{host}:{port}:{id}");
    let expected = "HOST:PORT:SERVER_ID:PASSWORD for each member";
    let target = parse_address(host, port).ok_or_else(|| invalid(&shown, expected))?;
    let id = id
        .parse()
        .ok()
        .filter(|id| (1..SERVER_ID_MAX).contains(id))
        .map(ServerId);
    let id = id.ok_or_else(|| invalid(&shown, expected))?;
    let password = Secret::new(next());
    Ok((id, Member::new(target, password)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(lines: &str) -> Result<HubConfig, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("hub.conf");
        std::fs::write(&path, lines).unwrap();
        let loaded = HubConfig::load(&[path.display().to_string()]);
        loaded.map_err(|error| {
            error
                .to_string()
                .replace(&path.display().to_string(), "FILE")
        })
    }

    #[test]
    fn a_configuration_of_pika_hub_is_understood() {
        let hub = load(
            "# the first of three\n\
             floyd-servers : 10.0.0.1:8901,10.0.0.2:8901,10.0.0.3:8901\n\
             floyd-local-ip : 10.0.0.1\n\
             floyd-local-port : 8902\n\
             floyd-path : /var/lib/hub\n\
             sdk-port : 6869\n\
             log-path : /var/log\n\
             info-log-level : 2\n\
             max-log-file-size : 4096\n\
             log-file-time-to-roll : 0\n\
             pika-servers : 10.0.1.1:9221:1:se:cret, 10.0.1.2:9221:2:\n\
             daemonize : yes\n\
             requirepass : word\n\
             binlog-offset-absolute-consistency : no\n",
        )
        .unwrap();
        let at = |host: &str, port| Address {
            host: host.to_owned(),
            port,
        };
        assert_eq!((hub.address, hub.sdk_port), (at("10.0.0.1", 8902), 6869));
        assert_eq!(hub.nodes.len(), 3);
        let first = Member::new(at("10.0.1.1", 9221), Secret::new("se:cret"));
        let second = Member::new(at("10.0.1.2", 9221), None);
        assert_eq!(
            hub.members,
            BTreeMap::from([(ServerId(1), first), (ServerId(2), second)])
        );
        assert_eq!(
            (hub.rolling.bytes_max, hub.rolling.age_max),
            (Some(4096), None)
        );
        let server = hub.server;
        assert_eq!(server.dir, PathBuf::from("/var/lib/hub/data"));
        assert_eq!(server.logfile, Some("/var/log/tandem-hub.log".into()));
        assert_eq!(server.on_lost_place, OnLostPlace::Merge);
        assert_eq!(server.loglevel, LogLevel::Warning);
        assert_eq!(server.given_password(), Secret::new("word"));
        assert!(server.hub);
        assert!(server.daemonize);
        assert_eq!(
            server.file, None,
            "`CONFIG REWRITE` would add keys that a hub refuses"
        );
        let bind: Vec<String> = server.bind.iter().map(ToString::to_string).collect();
        assert_eq!(bind, ["10.0.0.1", "127.0.0.1"]);
    }

    #[test]
    fn errors_name_the_remedy_and_hide_passwords() {
        let cases = [
            ("masterauth x", "the nodes of a hub agree on it"),
            (
                "sdk-port : many",
                "`sdk-port` cannot be `many`; give a port",
            ),
            (
                "pika-servers : 10.0.0.1:9221:secret",
                "`pika-servers` cannot be `10.0.0.1:9221:secret`; give HOST:PORT:SERVER_ID",
            ),
            (
                "pika-servers : 10.0.0.1:9221:0:word",
                "`pika-servers` cannot be `10.0.0.1:9221:0`; give HOST:PORT:SERVER_ID",
            ),
            (
                "pika-servers : 10.0.0.1:9221:1:word",
                "set the same `requirepass`",
            ),
            ("sdk-prt : 1", "is not a configuration key"),
        ];
        for (line, wanted) in cases {
            let error = load(line).unwrap_err();
            assert!(error.contains(wanted), "{line}: {error}");
        }
    }
}
