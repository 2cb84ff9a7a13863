//! A standby's view of the leader: the last renewal of the Lease by the standby's clock, and whether its `/livez`
//! answers. Failed probes reveal a lost node before the Lease expires.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::client::conn::http1::handshake;
use hyper::header::{CONNECTION, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::pace::{DURATION, RENEW};

/// Time without renewal that suffices if probes fail too: a renewal is half a second late.
const LATE: Duration = RENEW.saturating_add(Duration::from_millis(500));
/// Consecutive failed probes after which the leader counts as unreachable.
const MISSES_MIN: u32 = 2;
/// Timeout of a probe.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(700);

/// The leader as another operator sees it.
#[derive(Debug)]
pub(super) struct Rival {
    holder: String,
    /// The record that it wrote last.
    version: String,
    /// Since when that is known here.
    since: Instant,
    probe_address: Option<SocketAddr>,
    /// Whether a probe has ever succeeded. Otherwise failures may only mean that the network blocks probes.
    has_answered: bool,
    misses: u32,
}

impl Rival {
    /// Starts observing a new leader.
    pub(super) fn new(
        holder: String,
        version: String,
        probe_address: Option<SocketAddr>,
        now: Instant,
    ) -> Self {
        Self {
            holder,
            version,
            since: now,
            probe_address,
            has_answered: false,
            misses: 0,
        }
    }

    /// Whether it is this one, in this life.
    pub(super) fn is(&self, holder: &str, probe_address: Option<SocketAddr>) -> bool {
        self.holder == holder && self.probe_address == probe_address
    }

    /// Records the current version of the Lease.
    pub(super) fn holds(&mut self, version: String, now: Instant) {
        if self.version != version {
            self.version = version;
            self.since = now;
        }
    }

    /// Whether it is to be replaced, when `version` is still its last record.
    pub(super) fn is_silent(&self, version: &str, now: Instant) -> bool {
        let silent = now.saturating_duration_since(self.since);
        let is_unreachable = self.has_answered && self.misses >= MISSES_MIN;
        self.version == version && (silent > DURATION || (is_unreachable && silent > LATE))
    }

    /// Probes the leader and records the result.
    pub(super) async fn ask(&mut self) {
        let Some(probe_address) = self.probe_address else {
            return;
        };
        let answers = matches!(
            timeout(ANSWER_TIMEOUT, is_alive(probe_address)).await,
            Ok(Ok(true))
        );
        self.note(answers);
    }

    fn note(&mut self, answers: bool) {
        self.has_answered |= answers;
        self.misses = if answers {
            0
        } else {
            self.misses.saturating_add(1)
        };
    }
}

/// Probes `/livez` over a new connection.
async fn is_alive(
    probe_address: SocketAddr,
) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
    let stream = TcpStream::connect(probe_address).await?;
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    let request = Request::get("/livez")
        .header(HOST, probe_address.to_string())
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?.status() == StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::TcpListener;

    use super::super::super::http::{Health, serve};
    use super::super::super::metrics::Metrics;
    use super::*;

    fn rival(now: Instant) -> Rival {
        Rival::new("other".into(), "1".into(), None, now)
    }

    #[test]
    fn a_leader_is_silent_when_its_lease_has_run_out() {
        let begun = Instant::now();
        let mut rival = rival(begun);
        assert!(!rival.is_silent("1", begun + DURATION));
        let past = begun + DURATION + Duration::from_millis(1);
        assert!(rival.is_silent("1", past));
        assert!(!rival.is_silent("2", past), "it was renewed meanwhile");
        rival.holds("2".into(), past);
        assert!(!rival.is_silent("2", past));
    }

    #[test]
    fn failed_probes_make_a_late_renewal_count() {
        let begun = Instant::now();
        let late = begun + LATE + Duration::from_millis(1);
        let mut rival = rival(begun);
        rival.note(false);
        rival.note(false);
        assert!(
            !rival.is_silent("1", late),
            "it was never reached from here"
        );
        rival.note(true);
        rival.note(false);
        assert!(!rival.is_silent("1", late), "one miss is none");
        rival.note(false);
        assert!(!rival.is_silent("1", begun + LATE), "it may renew in time");
        assert!(rival.is_silent("1", late));
        rival.note(true);
        assert!(!rival.is_silent("1", late));
    }

    #[tokio::test]
    async fn a_door_answers_or_is_unreachable() {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = TcpListener::bind(address).await.unwrap();
        // The kernel accepts connections but no reply comes, as with a stopped process.
        let probe_address = listener.local_addr().unwrap();
        let mut rival = Rival::new(
            "other".into(),
            "1".into(),
            Some(probe_address),
            Instant::now(),
        );
        rival.ask().await;
        assert_eq!((rival.has_answered, rival.misses), (false, 1));
        drop(listener);
        rival.ask().await;
        assert_eq!((rival.has_answered, rival.misses), (false, 2));
        let listener = tokio::net::TcpListener::bind(probe_address).await.unwrap();
        let serving = serve(listener, Arc::new(Metrics::new()), Health::default());
        let serving = tokio::spawn(serving);
        rival.ask().await;
        assert_eq!((rival.has_answered, rival.misses), (true, 0));
        serving.abort();
    }
}
