//! A standby's view of the leader: the last renewal of the Lease on the standby's clock, and whether its `/livez`
//! answers. Failed probes reveal a lost node before the Lease expires. If either operator was recently short of CPU, a
//! probe that times out is ignored.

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

use super::timing::{DURATION, RENEW};

/// Time without renewal that suffices if probes fail too: a renewal is half a second late.
const LATE: Duration = RENEW.saturating_add(Duration::from_millis(500));
/// Consecutive failed probes after which the leader counts as unreachable.
const MISSES_MIN: u32 = 2;
/// Timeout of a probe.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(700);
/// Duration from which a successful probe shows that one of the two operators is short of CPU.
const SLOW: Duration = Duration::from_millis(200);
/// Time after a slow probe in which timeouts do not count.
const SLOW_MEMORY: Duration = Duration::from_mins(4);

/// Outcome of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probe {
    Answered,
    /// The connection failed.
    Failed,
    TimedOut,
}

/// The leader as a standby observes it.
#[derive(Debug)]
pub(super) struct ObservedLeader {
    holder: String,
    /// Resource version of the Lease.
    version: String,
    /// Time at which `version` was first observed.
    since: Instant,
    probe_address: Option<SocketAddr>,
    /// Whether a probe has ever succeeded. Otherwise failures may only mean that the network blocks probes.
    has_answered: bool,
    misses: u32,
    /// Time of the last probe that was slow, or that succeeded after a failure.
    slow_at: Option<Instant>,
}

impl ObservedLeader {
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
            slow_at: None,
        }
    }

    /// Whether the Lease still names the observed holder at the same address.
    pub(super) fn is(&self, holder: &str, probe_address: Option<SocketAddr>) -> bool {
        self.holder == holder && self.probe_address == probe_address
    }

    /// Records the current version of the Lease.
    pub(super) fn observe_version(&mut self, version: String, now: Instant) {
        if self.version != version {
            self.version = version;
            self.since = now;
        }
    }

    /// Whether the leader should be replaced, given that the Lease is at `version`.
    pub(super) fn is_silent(&self, version: &str, now: Instant) -> bool {
        let silent = now.saturating_duration_since(self.since);
        let is_unreachable = self.has_answered && self.misses >= MISSES_MIN;
        self.version == version && (silent > DURATION || (is_unreachable && silent > LATE))
    }

    /// Probes the leader and records the result.
    pub(super) async fn probe(&mut self) {
        let Some(probe_address) = self.probe_address else {
            return;
        };
        let begun = Instant::now();
        let probe = match timeout(ANSWER_TIMEOUT, is_alive(probe_address)).await {
            Ok(Ok(true)) => Probe::Answered,
            Ok(_) => Probe::Failed,
            Err(_) => Probe::TimedOut,
        };
        self.note(probe, begun.elapsed(), Instant::now());
    }

    fn note(&mut self, probe: Probe, took: Duration, now: Instant) {
        let is_slow = match probe {
            Probe::Answered => self.has_answered && (took >= SLOW || self.misses > 0),
            // The timer was late, so this operator was stalled itself.
            Probe::TimedOut => took >= ANSWER_TIMEOUT + SLOW,
            Probe::Failed => false,
        };
        if is_slow {
            self.slow_at = Some(now);
        }
        let was_slow = self.slow_at.is_some_and(|at| now < at + SLOW_MEMORY);
        match probe {
            Probe::Answered => (self.has_answered, self.misses) = (true, 0),
            Probe::TimedOut if was_slow => {}
            Probe::TimedOut | Probe::Failed => self.misses = self.misses.saturating_add(1),
        }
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

    use super::*;
    use crate::controller::http::{Readiness, serve};
    use crate::controller::metrics::Metrics;

    fn leader(now: Instant) -> ObservedLeader {
        ObservedLeader::new("other".into(), "1".into(), None, now)
    }

    #[test]
    fn a_leader_is_silent_when_its_lease_has_expired() {
        let begun = Instant::now();
        let mut leader = leader(begun);
        assert!(!leader.is_silent("1", begun + DURATION));
        let past = begun + DURATION + Duration::from_millis(1);
        assert!(leader.is_silent("1", past));
        assert!(!leader.is_silent("2", past), "it was renewed meanwhile");
        leader.observe_version("2".into(), past);
        assert!(!leader.is_silent("2", past));
    }

    #[test]
    fn failed_probes_shorten_the_wait_for_a_renewal() {
        let begun = Instant::now();
        let late = begun + LATE + Duration::from_millis(1);
        let mut leader = leader(begun);
        leader.note(Probe::Failed, Duration::ZERO, begun);
        leader.note(Probe::Failed, Duration::ZERO, begun);
        assert!(!leader.is_silent("1", late), "no probe has ever succeeded");
        leader.note(Probe::Answered, Duration::ZERO, begun);
        leader.note(Probe::Failed, Duration::ZERO, begun);
        assert!(!leader.is_silent("1", late), "one miss is not enough");
        leader.note(Probe::Failed, Duration::ZERO, begun);
        assert!(!leader.is_silent("1", begun + LATE), "it may renew in time");
        assert!(leader.is_silent("1", late));
        leader.note(Probe::Answered, Duration::ZERO, begun);
        assert!(!leader.is_silent("1", late));
    }

    #[test]
    fn timeouts_do_not_count_after_a_slow_probe() {
        let begun = Instant::now();
        let late = begun + LATE + Duration::from_millis(1);
        let is_replaced = |before: (Probe, Duration), then: Probe, at: Instant| {
            let mut leader = leader(begun);
            leader.note(Probe::Answered, Duration::ZERO, begun);
            leader.note(before.0, before.1, begun);
            leader.note(then, ANSWER_TIMEOUT, at);
            leader.note(then, ANSWER_TIMEOUT, at);
            leader.is_silent("1", late)
        };
        let (prompt, slow) = ((Probe::Answered, Duration::ZERO), (Probe::Answered, SLOW));
        let stalled_itself = (Probe::TimedOut, 2 * ANSWER_TIMEOUT);
        assert!(is_replaced(prompt, Probe::TimedOut, begun));
        assert!(!is_replaced(slow, Probe::TimedOut, begun));
        assert!(!is_replaced(stalled_itself, Probe::TimedOut, begun));
        assert!(is_replaced(slow, Probe::Failed, begun));
        assert!(is_replaced(slow, Probe::TimedOut, begun + SLOW_MEMORY));
    }

    #[tokio::test]
    async fn a_probe_detects_a_hung_a_closed_and_a_serving_port() {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = TcpListener::bind(address).await.unwrap();
        // The kernel accepts connections but no reply comes, as with a stopped process.
        let probe_address = listener.local_addr().unwrap();
        let mut leader = ObservedLeader::new(
            "other".into(),
            "1".into(),
            Some(probe_address),
            Instant::now(),
        );
        leader.probe().await;
        assert_eq!((leader.has_answered, leader.misses), (false, 1));
        drop(listener);
        leader.probe().await;
        assert_eq!((leader.has_answered, leader.misses), (false, 2));
        let listener = tokio::net::TcpListener::bind(probe_address).await.unwrap();
        let serving = serve(listener, Arc::new(Metrics::new()), Readiness::default());
        let serving = tokio::spawn(serving);
        leader.probe().await;
        assert_eq!((leader.has_answered, leader.misses), (true, 0));
        serving.abort();
    }
}
