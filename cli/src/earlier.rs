//! Support for the options and the archives of earlier releases.

use std::cell::Cell;
use std::net::SocketAddr;

use clap::Error;
use clap::error::ErrorKind;
use tandem_operator_core::instance_client::Server;

/// Returns the server that the deprecated options `--host` and `--port` name.
pub(crate) fn server_at(host: Option<&str>, port: Option<u16>) -> Result<Server, Error> {
    let host = host.unwrap_or("127.0.0.1");
    let port = port.unwrap_or(6379);
    let address = match host.parse() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    };
    Server::parse(&address).map_err(|error| Error::raw(ErrorKind::ValueValidation, error))
}

/// The last known state of the single folder in which earlier releases stored all chunks of a log.
#[derive(Default)]
pub(crate) struct FlatFolder {
    /// Time from which it has no chunks, once a listing has reached its end.
    end_ms: Cell<Option<u64>>,
}

impl FlatFolder {
    /// Whether it may have chunks from this time on.
    pub(crate) fn may_reach(&self, from_ms: u64) -> bool {
        self.end_ms.get().is_none_or(|end_ms| from_ms < end_ms)
    }

    /// Notes that it has no chunks from this time on.
    pub(crate) fn note_end(&self, end_ms: u64) {
        if self.may_reach(end_ms) {
            self.end_ms.set(Some(end_ms));
        }
    }
}
