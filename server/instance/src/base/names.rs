//! Remembers the IP addresses of host names, so that a connection does not wait for a name server.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tandem_lock::{Mutex, order};
use tokio::sync::watch;

/// Shortest time between two lookups of a name.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Name {
    /// The result of the last lookup that has succeeded.
    addresses: Vec<IpAddr>,
    error: String,
    is_running: bool,
    ended: Option<Instant>,
}

impl Name {
    /// Begins a lookup if one is due. It cannot be cancelled, so only one runs at a time.
    fn begin(&mut self) -> bool {
        let is_due = !self.is_running && self.ended.is_none_or(|it| it.elapsed() >= PAUSE);
        self.is_running |= is_due;
        is_due
    }

    fn end(&mut self, outcome: io::Result<Vec<IpAddr>>) {
        self.is_running = false;
        self.ended = Some(Instant::now());
        match outcome {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => self.error = error.to_string(),
        }
    }
}

/// The names that were asked for. None is forgotten.
#[derive(Debug, Default)]
pub(crate) struct Names(Mutex<BTreeMap<String, watch::Sender<Name>>, order::Innermost>);

impl Names {
    /// Returns the last known addresses of a host, and runs `look_up` in the background for the next time. It waits for
    /// that only while no address is known.
    pub(crate) async fn resolve(
        &self,
        host: &str,
        look_up: impl Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
    ) -> io::Result<Vec<IpAddr>> {
        let name = self.0.lock().entry(host.to_owned()).or_default().clone();
        if name.send_if_modified(Name::begin) {
            let name = name.clone();
            tokio::spawn(async move {
                let outcome = look_up.await;
                name.send_modify(|it| it.end(outcome));
            });
        }
        let mut changes = name.subscribe();
        let is_decided = |it: &Name| !it.addresses.is_empty() || !it.is_running;
        let name = changes
            .wait_for(is_decided)
            .await
            .map_err(io::Error::other)?;
        if name.addresses.is_empty() {
            return Err(io::Error::other(name.error.clone()));
        }
        Ok(name.addresses.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn a_known_name_outlasts_a_name_server_that_fails_or_hangs() {
        let names = Names::default();
        let make_due = || names.0.lock()["db"].send_modify(|it| it.ended = None);
        let failure = || ready(Err(io::Error::other("no answer")));
        let error = names.resolve("db", failure()).await.unwrap_err();
        assert_eq!(error.to_string(), "no answer");

        let known = vec![IpAddr::from([192, 0, 2, 1])];
        make_due();
        assert_eq!(
            names.resolve("db", ready(Ok(known.clone()))).await.unwrap(),
            known
        );
        make_due();
        assert_eq!(names.resolve("db", failure()).await.unwrap(), known);
        tokio::task::yield_now().await;
        make_due();
        assert_eq!(names.resolve("db", pending()).await.unwrap(), known);
    }
}
