//! Retries requests to an object store while it is overloaded, unreachable or unresponsive.
//!
//! The retries of `object_store` do not suffice. They reuse the signature, which expires, and leave out a stalled
//! `DELETE`, a broken listing and the `400 RequestTimeout` of S3. Every request of a backup is idempotent.

use std::cell::Cell;
use std::error::Error as StdError;
use std::time::Duration;

use object_store::Error;
use object_store::client::HttpError;
use tandem_operator_core::view;
use tandem_proto::Backoff;
use tokio::time::{Instant, sleep, timeout};

const ATTEMPT_MIN: Duration = Duration::from_secs(15);
const ATTEMPT_MAX: Duration = Duration::from_mins(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
/// Minimum time between two warnings about one request.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Texts before the HTTP status in an error of `object_store`, whose type is private. The second is that of a batch.
const STATUS_PREFIXES: [&str; 2] = ["non-2xx status code: ", "(code: "];
/// Error codes that ask for a retry although their status is 400 or 409.
const TRANSIENT_CODES: [&str; 3] = [
    "<Code>RequestTimeout<",
    "<Code>IncompleteBody<",
    "<Code>OperationAborted<",
];
/// Transport errors that mean a wrong setup: an untrusted certificate, or no credentials, in which case the
/// library asks the metadata service of the cloud.
const SETUP_ERRORS: [&str; 4] = [
    "invalid peer certificate",
    "/latest/api/token",
    "/metadata/identity/",
    "/computeMetadata/",
];

/// The store has failed for the whole time allowed.
#[derive(Debug, thiserror::Error)]
#[error(
    "the store has failed for {seconds} s: {last}; check the store, or increase --retry-seconds"
)]
pub(super) struct Outage {
    seconds: u64,
    last: String,
}

/// Retry policy of one store.
#[derive(Debug)]
pub(super) struct Retry {
    limit: Duration,
    /// Timeout of the next attempt. It grows on a slow network, so that a large part gets through.
    attempt: Cell<Duration>,
}

impl Retry {
    /// Creates a policy that starts no attempt later than `limit` after the first.
    pub(super) fn new(limit: Duration) -> Self {
        Self {
            limit,
            attempt: Cell::new(ATTEMPT_MIN),
        }
    }

    pub(super) async fn run<T>(
        &self,
        request: impl AsyncFn() -> Result<T, Error>,
    ) -> anyhow::Result<T> {
        let first = Instant::now();
        let (mut backoff, mut next_warning) = (BACKOFF, first);
        loop {
            let (begun, allowed) = (Instant::now(), self.attempt.get());
            let last = match timeout(allowed, request()).await {
                Ok(Ok(value)) => {
                    let next = begun.elapsed() * 4;
                    self.attempt.set(next.clamp(ATTEMPT_MIN, ATTEMPT_MAX));
                    return Ok(value);
                }
                Ok(Err(error)) if is_transient(&error) => describe(&error),
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => {
                    self.attempt.set(ATTEMPT_MAX.min(allowed * 2));
                    format!("no answer within {} s", allowed.as_secs())
                }
            };
            if first.elapsed() >= self.limit {
                let seconds = first.elapsed().as_secs();
                return Err(Outage { seconds, last }.into());
            }
            if Instant::now() >= next_warning {
                view::complain(&format!(
                    "warning: retrying a request to the store: {last}\n"
                ));
                next_warning = Instant::now() + WARNING_INTERVAL;
            }
            // Jitter separates the backups of many resources, which start at the same minute.
            sleep(backoff.fail_with_jitter(getrandom::u64().unwrap_or(0))).await;
        }
    }
}

fn causes(error: &Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    let outermost: &(dyn StdError + 'static) = error;
    std::iter::successors(Some(outermost), |&cause| cause.source())
}

/// Returns the message with the causes that it does not quote yet.
fn describe(error: &Error) -> String {
    let mut text = error.to_string();
    for cause in causes(error).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Returns the HTTP status in the text of an error, and what follows it.
pub(super) fn reply_in(text: &str) -> Option<(u16, &str)> {
    let (_, rest) = STATUS_PREFIXES
        .iter()
        .find_map(|prefix| text.split_once(prefix))?;
    Some((rest.get(..3)?.parse().ok()?, rest))
}

fn is_transient(error: &Error) -> bool {
    let text = describe(error);
    let has_any = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    match reply_in(&text).map(|(status, _)| status) {
        Some(501) => false,
        Some(408 | 429 | 499..) => true,
        Some(_) => has_any(&TRANSIENT_CODES),
        None => causes(error).any(<dyn StdError>::is::<HttpError>) && !has_any(&SETUP_ERRORS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stalled_request_is_repeated_with_more_time() {
        let retry = Retry::new(Duration::from_mins(1));
        retry.attempt.set(Duration::from_millis(10));
        let timeouts = std::cell::RefCell::new(Vec::new());
        let request = async || {
            timeouts.borrow_mut().push(retry.attempt.get().as_millis());
            if timeouts.borrow().len() < 3 {
                std::future::pending::<()>().await;
            }
            Ok(())
        };
        retry.run(request).await.unwrap();
        assert_eq!(timeouts.into_inner(), [10, 20, 40]);
    }
}
