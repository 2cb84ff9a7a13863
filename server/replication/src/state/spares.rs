//! Connections to other instances that are authenticated, and not yet used for a link or for calls.
//!
//! Opening one takes three round trips, and encryption adds one. An election needs several, so voters open them at its first
//! sign. A call that times out leaves the one that it has begun to open for the next.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tandem_instance::identity::Target;
use tandem_instance::socket::Socket;
use tandem_link::Version;
use tandem_lock::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;

/// Time for which a spare is kept. The other side waits twice as long for its first message.
const AGE_MAX: Duration = Duration::from_secs(5);

/// Properties of the source that are known before the hello.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SourceInfo {
    /// Common protocol version.
    pub(crate) version: Version,
    /// Whether messages that stop this instance are accepted: the source has proved the secret, or
    /// this instance has none.
    pub(crate) is_trusted: bool,
}

/// An authenticated connection.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) socket: Box<Socket>,
    pub(crate) source: SourceInfo,
}

impl Spare {
    /// Whether the other side has neither closed the connection nor sent anything, which it must not do first.
    fn is_open(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        let mut byte = [0];
        let socket = Pin::new(&mut *self.socket);
        let read = socket.poll_read(&mut context, &mut ReadBuf::new(&mut byte));
        read.is_pending()
    }
}

#[derive(Debug, Default)]
struct Stock {
    /// Each with the time at which it was opened, oldest first.
    ready: Vec<(Spare, Instant)>,
    opening: usize,
}

/// The spares, by the client port of their instance.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    stocks: Mutex<BTreeMap<Target, Stock>>,
    added: Notify,
}

impl Spares {
    /// Returns the number of spares that are ready or being opened.
    pub(crate) fn count(&self, target: &Target) -> usize {
        let stocks = self.stocks.lock();
        stocks
            .get(target)
            .map_or(0, |it| it.ready.len() + it.opening)
    }

    /// Notes that a spare is being opened, until [`end`](Self::end) is called.
    pub(crate) fn begin(&self, target: &Target) {
        self.stocks
            .lock()
            .entry(target.clone())
            .or_default()
            .opening += 1;
    }

    /// Keeps the spare that was being opened, unless that has failed.
    pub(crate) fn end(&self, target: &Target, opened: Option<Spare>) {
        let mut stocks = self.stocks.lock();
        let stock = stocks.get_mut(target).expect("it was begun");
        stock.opening -= 1;
        stock.ready.extend(opened.map(|it| (it, Instant::now())));
        self.added.notify_waiters();
    }

    pub(crate) fn take(&self, target: &Target) -> Option<Spare> {
        let mut stocks = self.stocks.lock();
        let ready = &mut stocks.get_mut(target)?.ready;
        ready.retain_mut(|(spare, at)| at.elapsed() < AGE_MAX && spare.is_open());
        ready.pop().map(|(spare, _)| spare)
    }

    /// Takes a spare as soon as there is one.
    pub(crate) async fn next(&self, target: &Target) -> Spare {
        loop {
            let added = self.added.notified();
            if let Some(spare) = self.take(target) {
                return spare;
            }
            added.await;
        }
    }

    pub(crate) fn close_old(&self) {
        self.stocks.lock().retain(|_, stock| {
            stock.ready.retain(|(_, at)| at.elapsed() < AGE_MAX);
            stock.opening > 0 || !stock.ready.is_empty()
        });
    }
}
