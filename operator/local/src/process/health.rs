//! Examines a process that does not answer the controller, as a kubelet would: without credentials, and with the
//! kernel as a witness.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tandem_plan::{Address, Placement};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::table::ProcessId;

/// Timeout for the connection, and again for the reply.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between two examinations. It exceeds their duration.
const PERIOD: Duration = Duration::from_millis(2500);
/// Time for which a finding counts.
const VALIDITY: Duration = Duration::from_secs(6);

/// The result of an examination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// It replies, if only with an error.
    Replies,
    /// It is stopped, does not listen, or leaves an accepted connection without a reply.
    Hangs,
    /// No connection can be made: packets are dropped, or its backlog is full.
    Unconnected,
}

/// The latest examination of one instance.
#[derive(Debug, Default)]
pub(crate) struct Health(Arc<Mutex<Examination>>);

#[derive(Debug, Default)]
struct Examination {
    /// The process, and when its examination began.
    begun: Option<(ProcessId, Instant)>,
    finding: Option<Finding>,
}

impl Health {
    /// Examines a process in the background, unless that was done a moment ago.
    pub(crate) fn examine(&self, process: ProcessId, address: Address) {
        let mut latest = self.0.lock();
        match latest.age(process) {
            Some(age) if age < PERIOD => return,
            Some(age) if age < VALIDITY => {}
            _ => latest.finding = None,
        }
        latest.begun = Some((process, Instant::now()));
        let shared = Arc::clone(&self.0);
        tokio::spawn(async move {
            let finding = find(process, &address).await;
            let mut latest = shared.lock();
            // The backlog of a hung process fills up.
            let still_hangs =
                finding == Finding::Unconnected && latest.finding == Some(Finding::Hangs);
            if latest.age(process).is_some() && !still_hangs {
                latest.finding = Some(finding);
            }
        });
    }

    /// Discards the finding, and that of a running examination.
    pub(crate) fn forget(&self) {
        *self.0.lock() = Examination::default();
    }

    /// Returns what is known about a process, for the planner.
    pub(crate) fn placement(&self, process: ProcessId) -> Placement {
        let latest = self.0.lock();
        let is_valid = latest.age(process).is_some_and(|age| age < VALIDITY);
        match latest.finding.filter(|_| is_valid) {
            Some(Finding::Replies | Finding::Unconnected) => Placement {
                ready: Some(true),
                ..Placement::default()
            },
            Some(Finding::Hangs) => Placement {
                is_failing: true,
                ..Placement::default()
            },
            None => Placement::default(),
        }
    }
}

impl Examination {
    /// Returns the time since it began, if it is one of this process.
    fn age(&self, process: ProcessId) -> Option<Duration> {
        let (examined, at) = self.begun?;
        (examined == process).then(|| at.elapsed())
    }
}

async fn find(process: ProcessId, address: &Address) -> Finding {
    if process.is_stopped() {
        return Finding::Hangs;
    }
    let connecting = TcpStream::connect((address.host.as_str(), address.port));
    let mut stream = match timeout(TIMEOUT, connecting).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return Finding::Hangs,
        Ok(Err(_)) | Err(_) => return Finding::Unconnected,
    };
    let exchange = async {
        stream.write_all(b"PING\r\n").await?;
        stream.read_u8().await
    };
    // Only a running process closes a connection.
    match timeout(TIMEOUT, exchange).await {
        Ok(_) => Finding::Replies,
        Err(_) => Finding::Hangs,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn a_process_that_has_answered_since_its_examination_is_not_failing() {
        let process = ProcessId::own();
        let health = Health::default();
        *health.0.lock() = Examination {
            begun: Some((process, Instant::now())),
            finding: Some(Finding::Hangs),
        };
        assert!(health.placement(process).is_failing);
        health.forget();
        assert_eq!(health.placement(process), Placement::default());
    }

    #[tokio::test]
    async fn an_error_reply_shows_life_and_an_unanswered_connection_a_hang() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
        };
        let refuse = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"-NOAUTH\r\n").await.unwrap();
            stream
        };
        let (finding, _stream) = tokio::join!(find(ProcessId::own(), &address), refuse);
        assert_eq!(finding, Finding::Replies);
        assert_eq!(find(ProcessId::own(), &address).await, Finding::Hangs);
    }
}
