//! The command-line options with which a tool connects to a server, and the calls that the tools share.

use std::ffi::OsStr;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::builder::{TypedValueParser, ValueParserFactory};
use clap::error::ErrorKind;
use tandem_client::tls::{Naming, Trust};
use tandem_client::url::{InvalidUrl, Url};
use tandem_client::{Connection, Error};
use tandem_config::deployment::password_in;
use tandem_proto::Secret;
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::InstanceStatus;

use super::access::{AUTHORITIES_KEY, CERTIFICATE_KEY, PRIVATE_KEY_KEY};

/// Timeout for a command that reads or writes a lot of data.
pub const BULK_TIMEOUT: Duration = Duration::from_mins(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A server as the user has named it. It is displayed without credentials.
#[derive(Debug, Clone)]
pub struct Server {
    /// Host and port.
    pub address: String,
    /// The host that the user has named. The address can change to that of another node of the same cluster.
    given_host: String,
    url: Option<Url>,
}

impl Server {
    /// Parses `HOST:PORT` or a URL.
    pub fn parse(text: &str) -> Result<Self, InvalidUrl> {
        let url: Option<Url> = text
            .contains(['/', '@'])
            .then(|| text.parse())
            .transpose()?;
        let address = match &url {
            Some(Url { host, port, .. }) if host.contains(':') => format!("[{host}]:{port}"),
            Some(Url { host, port, .. }) => format!("{host}:{port}"),
            None => text.to_owned(),
        };
        let given_host = host_of(&address).to_owned();
        Ok(Self {
            address,
            given_host,
            url,
        })
    }

    /// Returns the likelier name in its certificate, and the other one that is accepted. The nodes of a hosted cluster
    /// announce IP addresses, and share the certificate of its endpoint.
    fn certified_names(&self) -> (&str, Option<&str>) {
        let given = self.given_host.as_str();
        match host_of(&self.address) {
            host if host == given => (host, None),
            host if host.parse::<IpAddr>().is_ok() => (given, Some(host)),
            host => (host, Some(given)),
        }
    }
}

fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

/// Parses a [`Server`]. Unlike clap's own errors, it does not repeat the text, which can contain a password.
#[derive(Debug, Clone)]
pub struct ServerParser;

impl TypedValueParser for ServerParser {
    type Value = Server;

    fn parse_ref(
        &self,
        _: &clap::Command,
        _: Option<&clap::Arg>,
        text: &OsStr,
    ) -> Result<Server, clap::Error> {
        let invalid = |error| clap::Error::raw(ErrorKind::ValueValidation, format!("{error}\n"));
        Server::parse(&text.to_string_lossy()).map_err(invalid)
    }
}

impl ValueParserFactory for Server {
    type Parser = ServerParser;

    fn value_parser() -> ServerParser {
        ServerParser
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

/// Address and credentials of a server.
#[derive(Debug, Clone, clap::Args)]
pub struct Endpoint {
    /// HOST:PORT or URL of the server. Its password is read from the variable `TANDEM_PASSWORD`
    #[arg(
        long,
        env = "TANDEM_SERVER",
        hide_env_values = true,
        default_value = "127.0.0.1:6379"
    )]
    pub server: Server,
    /// Name of the user
    #[arg(long)]
    pub user: Option<String>,
    /// Use TLS, with ca.crt, or tls.crt and tls.key, or all three from this directory
    #[arg(long, env = "TANDEM_TLS_DIR", value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
}

impl Endpoint {
    /// Returns the database that an option or the URL names, and removes it from the URL.
    pub fn take_database(&mut self, option: Option<u32>) -> Result<Option<u32>> {
        let named = self.server.url.as_mut().and_then(|url| url.database.take());
        ensure!(
            option
                .zip(named)
                .is_none_or(|(option, named)| option == named),
            "the URL of {} and an option name different databases; give only one",
            self.server
        );
        Ok(option.or(named))
    }

    /// Connects, with the password in the URL or else in this environment variable.
    pub async fn connect(&self, password_variable: &str) -> Result<Connection> {
        let connecting = async {
            ensure!(
                self.server
                    .url
                    .as_ref()
                    .and_then(|url| url.database)
                    .unwrap_or(0)
                    == 0,
                "this command does not select a database; leave its number out of the URL"
            );
            let credentials = self.credentials(password_variable)?;
            let mut connection = self.open().await?;
            if !credentials.is_empty() {
                log_in(&mut connection, &credentials).await?;
            }
            Ok(connection)
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        connected
            .unwrap_or_else(|_| {
                Err(anyhow!(
                    "it does not answer; check the address, and whether its port uses TLS"
                ))
            })
            .with_context(|| format!("failed to connect to {}", self.server))
    }

    /// Returns the arguments of `AUTH`.
    fn credentials(&self, variable: &str) -> Result<Vec<String>> {
        let url = self.server.url.as_ref();
        let text = |secret: &Option<Secret>| Some(secret.as_ref()?.expose().to_owned());
        let stored = || Some(password_in(&std::env::var(variable).ok()?).to_owned());
        let password = url.and_then(|url| text(&url.password)).or_else(stored);
        let password = password.filter(|password| !password.is_empty());
        let user = self.user.clone();
        let user = user.filter(|user| user != "default" || (password.is_some() && url.is_none()));
        Ok(
            match (url.and_then(|url| text(&url.user)), user, password) {
                (Some(named), Some(user), _) if named != user => {
                    bail!("the URL and an option name different users")
                }
                (Some(user), _, Some(password)) | (_, Some(user), Some(password)) => {
                    vec![user, password]
                }
                (_, Some(_), None) => bail!("a user needs a password; set {variable}"),
                // As for `redis-cli`, a single word before the `@` is the password.
                (named, None, password) => Vec::from_iter(password.or(named)),
            },
        )
    }

    async fn open(&self) -> Result<Connection> {
        let Server { address, url, .. } = &self.server;
        let url = url.as_ref().filter(|url| url.is_encrypted);
        if url.is_none() && self.tls_dir.is_none() {
            return Ok(Connection::new(tandem_client::connect(address).await?));
        }
        let naming = url.map_or(Naming::HostOrOwn, |url| url.naming);
        let (name, other_name) = self.server.certified_names();
        let trust = self.trust()?;
        let socket = tandem_client::connect(address).await?;
        let mut session = trust
            .connect(name, naming, socket)
            .await
            .map(Connection::new);
        if let Some(name) = other_name.filter(|_| session.is_err()) {
            let socket = tandem_client::connect(address).await?;
            session = self
                .trust()?
                .connect(name, naming, socket)
                .await
                .map(Connection::new);
        }
        Ok(session?)
    }

    fn trust(&self) -> Result<Trust> {
        let Some(directory) = &self.tls_dir else {
            return Ok(Trust::read(None, None)?);
        };
        let [certificate, key, authorities] =
            [CERTIFICATE_KEY, PRIVATE_KEY_KEY, AUTHORITIES_KEY].map(|name| directory.join(name));
        let own = (certificate.exists() || key.exists()).then_some((&*certificate, &*key));
        // A directory without any of the files is a mistake, and reading this one reports it.
        let authorities = (authorities.exists() || own.is_none()).then_some(&*authorities);
        Ok(Trust::read(own, authorities)?)
    }
}

async fn log_in(connection: &mut Connection, credentials: &[String]) -> Result<(), Error> {
    let words = credentials.iter().map(String::as_str);
    let login: Vec<&str> = ["AUTH"].into_iter().chain(words).collect();
    match (connection.call(&login, CONNECT_TIMEOUT).await, &login[1..]) {
        // Kvrocks and Redis 5 have no users.
        (Err(Error::Refused(refusal)), ["default", password]) if refusal.is_generic() => {
            connection.authenticate(password, CONNECT_TIMEOUT).await
        }
        (Err(Error::Refused(refusal)), _) => Err(Error::WrongPassword(refusal)),
        (reply, _) => reply.map(drop),
    }
}

/// Sends a command whose reply is a string, and waits up to [`BULK_TIMEOUT`].
pub async fn call_for_bytes(server: &mut Connection, args: &[impl AsRef<[u8]>]) -> Result<Vec<u8>> {
    let reply = server.call(args, BULK_TIMEOUT).await?;
    let bytes = reply.as_bytes().context("the reply is not a string")?;
    Ok(bytes.to_vec())
}

/// Returns the status with all rows of the version vectors, because backups compare vectors of any age.
pub async fn full_status(server: &mut Connection) -> Result<InstanceStatus> {
    let bytes = call_for_bytes(server, &AdminCommand::FullStatus.to_args()).await?;
    Ok(InstanceStatus::parse(&bytes)?)
}
