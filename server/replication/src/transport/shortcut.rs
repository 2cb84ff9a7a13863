//! Lets the applying thread of a replica run the link's reader and writer itself, while it has little else to do.
//!
//! A small batch then wakes one thread, which waits, receives, writes the log and acknowledges. The runtime stays the
//! owner of the connection: it polls the reader in every [`ATTENTION_PERIOD`], so a replica whose disk hangs still hears
//! its primary, and answers its pings. Votes and acks of records still come only from the applying thread.

use super::shared_socket::SharedSocket;
use super::shared_task::SharedTask;
use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use std::future::poll_fn;
use std::io;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tandem_link::quorum::BEACON_PERIOD_MS;
use tandem_lock::{Mutex, order};
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

/// Longest time for which bytes stay in a lent socket while the applying thread is busy.
const ATTENTION_PERIOD: Duration = Duration::from_millis(BEACON_PERIOD_MS);

/// Runs the reader and writer of a link on the runtime. `socket` is theirs, if it can be lent.
pub(crate) async fn attend<T>(task: Arc<SharedTask<T>>, socket: Option<&SharedSocket>) -> T {
    let Some(socket) = socket else {
        return poll_fn(|context| task.poll(context)).await;
    };
    loop {
        let polled = poll_fn(|context| {
            socket.expect_bytes();
            task.poll(context)
        });
        if let Ok(output) = timeout(ATTENTION_PERIOD, polled).await {
            return output;
        }
    }
}

/// The applying thread's access to a connection. It does not keep the connection open.
pub(crate) struct Shortcut<T> {
    task: Weak<SharedTask<T>>,
    socket: Weak<SharedSocket>,
    bell: Arc<Bell>,
    is_lent: bool,
}

impl<T> Shortcut<T> {
    pub(crate) fn new(task: &Arc<SharedTask<T>>, socket: &Arc<SharedSocket>) -> io::Result<Self> {
        let bell = Bell {
            event: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            state: Mutex::new(Sleep::Awake),
        };
        Ok(Self {
            task: Arc::downgrade(task),
            socket: Arc::downgrade(socket),
            bell: Arc::new(bell),
            is_lent: false,
        })
    }

    /// Waits for the next item that the reader queues. Returns `None` when the queue has ended.
    pub(crate) fn receive<I>(&mut self, queue: &mut Receiver<I>) -> Option<I> {
        let waker = Waker::from(Arc::clone(&self.bell));
        loop {
            *self.bell.state.lock() = Sleep::Awake;
            if let Poll::Ready(item) = queue.poll_recv(&mut Context::from_waker(&waker)) {
                return item;
            }
            if self.await_bytes().is_none() {
                self.give_back();
                return queue.blocking_recv();
            }
        }
    }

    /// Waits for the bell or for bytes, and reads those. Returns `None` if that has to be left to the runtime.
    fn await_bytes(&mut self) -> Option<()> {
        let stream = self.socket.upgrade()?.lend()?;
        self.is_lent = true;
        if self.bell.sleep(&stream).ok()? {
            let socket = self.socket.upgrade()?;
            self.task.upgrade()?.help(|| socket.expect_bytes());
        }
        Some(())
    }

    /// Runs `enqueue`, which passes bytes to the writer. Sends them from this thread if the socket is lent.
    pub(crate) fn send(&self, enqueue: impl FnOnce()) {
        if self.is_lent
            && let Some(task) = self.task.upgrade()
        {
            task.help(enqueue);
        } else {
            enqueue();
        }
    }

    /// Lets the runtime read ahead, until this thread has to wait again.
    pub(crate) fn give_back(&mut self) {
        if std::mem::take(&mut self.is_lent)
            && let Some(socket) = self.socket.upgrade()
            && let Some(task) = self.task.upgrade()
        {
            socket.give_back();
            task.wake_owner();
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sleep {
    Awake,
    /// The bell has rung, so the queue has to be polled again.
    Rung,
    Asleep,
}

/// Ends the wait for a socket. It costs a system call only if the thread is asleep.
struct Bell {
    event: OwnedFd,
    state: Mutex<Sleep, order::Innermost>,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        let before = std::mem::replace(&mut *self.state.lock(), Sleep::Rung);
        if before == Sleep::Asleep {
            // Fails only if the counter is full, which ends the wait too.
            rustix::io::write(&self.event, &1u64.to_ne_bytes()).ok();
        }
    }
}

impl Bell {
    /// Waits until the bell has rung or the socket is readable. Returns whether it is.
    fn sleep(&self, socket: &TcpStream) -> io::Result<bool> {
        if std::mem::replace(&mut *self.state.lock(), Sleep::Asleep) == Sleep::Rung {
            return Ok(false);
        }
        let mut watched = [
            PollFd::new(socket, PollFlags::IN),
            PollFd::new(&self.event, PollFlags::IN),
        ];
        let waited = poll(&mut watched, None);
        *self.state.lock() = Sleep::Awake;
        waited?;
        let [is_readable, has_rung] = watched.map(|it| !it.revents().is_empty());
        if has_rung {
            rustix::io::read(&self.event, &mut [0; 8])?;
        }
        Ok(is_readable)
    }
}
