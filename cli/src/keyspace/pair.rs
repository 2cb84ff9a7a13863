//! The options that name a database at `--server`, and on the servers that it is copied from or compared with.

use std::path::PathBuf;

use anyhow::Result;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Connection, Endpoint, Server};

use super::pika::SeveralTypes;

/// Environment variable with the password of the other servers.
const OTHER_PASSWORD_VARIABLE: &str = "TANDEM_OTHER_PASSWORD";

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Pair {
    /// HOST:PORT or URL of the other server, which need not be Tandem. Its password is read from
    /// `TANDEM_OTHER_PASSWORD`. Several servers count as the shards of one database
    #[arg(required = true)]
    other: Vec<Server>,
    #[command(flatten)]
    endpoint: Endpoint,
    /// As --user, for the other server
    #[arg(long, value_name = "USER")]
    other_user: Option<String>,
    /// As --tls-dir, for the other server
    #[arg(long, value_name = "DIR")]
    other_tls_dir: Option<PathBuf>,
    /// Only the database with this number at --server [default: all that have keys]
    #[arg(long)]
    database: Option<u32>,
    /// Its number on the other server [default: the same]
    #[arg(long, value_name = "DATABASE")]
    other_database: Option<u32>,
    /// Rule for a name that holds values of several types in Pika 3
    #[arg(long, value_enum, default_value_t, value_name = "RULE")]
    several_types: SeveralTypes,
}

/// A database of a server, and the way to log in there.
#[derive(Clone)]
pub(crate) struct Place {
    pub(crate) endpoint: Endpoint,
    pub(crate) password_variable: &'static str,
    pub(crate) database: u32,
    pub(crate) several_types: SeveralTypes,
}

impl Place {
    /// Returns database 0 of a server.
    pub(crate) fn at(endpoint: &Endpoint, password_variable: &'static str) -> Self {
        Self {
            endpoint: endpoint.clone(),
            password_variable,
            database: 0,
            several_types: SeveralTypes::default(),
        }
    }

    /// Returns another database of the same server.
    pub(crate) fn with_database(&self, database: u32) -> Self {
        Self {
            database,
            ..self.clone()
        }
    }

    /// Connects, without selecting the database.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        self.endpoint.connect(self.password_variable).await
    }
}

impl Pair {
    /// Whether an option or a URL names a database.
    pub(crate) fn names_database(&self) -> bool {
        let is_named = |server: &Server| {
            let mut endpoint = Endpoint {
                server: server.clone(),
                ..self.endpoint.clone()
            };
            matches!(endpoint.take_database(None), Ok(Some(_)))
        };
        self.database.or(self.other_database).is_some()
            || self
                .other
                .iter()
                .chain([&self.endpoint.server])
                .any(is_named)
    }

    /// Returns `--server`, and the other servers, of which there is at least one.
    pub(crate) fn resolve(mut self) -> Result<(Place, Vec<Place>)> {
        let database = self.endpoint.take_database(self.database)?.unwrap_or(0);
        let here = Place {
            endpoint: self.endpoint,
            password_variable: PASSWORD_VARIABLE,
            database,
            several_types: self.several_types,
        };
        let mut others = Vec::new();
        for server in self.other {
            let mut endpoint = Endpoint {
                server,
                user: self.other_user.clone(),
                tls_dir: self.other_tls_dir.clone(),
            };
            let named = endpoint.take_database(self.other_database)?;
            others.push(Place {
                endpoint,
                password_variable: OTHER_PASSWORD_VARIABLE,
                database: named.unwrap_or(database),
                several_types: self.several_types,
            });
        }
        Ok((here, others))
    }
}
