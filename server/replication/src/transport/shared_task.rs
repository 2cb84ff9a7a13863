//! A future that belongs to a task of the runtime, and that another thread may advance too.
//!
//! While that thread does so, whatever would wake the future wakes no task, and costs no system call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use tandem_lock::{Mutex, order};

/// A future with an owner, which awaits it, and a guest.
pub(crate) struct SharedTask<T> {
    state: Mutex<State<T>, order::Transport>,
    signal: Arc<Signal>,
    /// Wakes `signal`.
    waker: Waker,
}

enum State<T> {
    Running(Pin<Box<dyn Future<Output = T> + Send>>),
    /// The output, until the owner has taken it.
    Ended(Option<T>),
}

#[derive(Default)]
struct Signal(Mutex<Wakeups, order::Innermost>);

#[derive(Default)]
struct Wakeups {
    owner: Option<Waker>,
    /// Whether the guest is advancing the future. It leaves only while `is_woken` is false.
    has_guest: bool,
    is_woken: bool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut wakeups = self.0.lock();
        if wakeups.has_guest {
            wakeups.is_woken = true;
        } else if let Some(owner) = wakeups.owner.take() {
            drop(wakeups);
            owner.wake();
        }
    }
}

impl<T> SharedTask<T> {
    pub(crate) fn new(future: impl Future<Output = T> + Send + 'static) -> Self {
        let signal = Arc::<Signal>::default();
        Self {
            state: Mutex::new(State::Running(Box::pin(future))),
            waker: Waker::from(Arc::clone(&signal)),
            signal,
        }
    }

    /// Polls the future for its owner.
    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<T> {
        let mut state = self.state.lock();
        self.signal.0.lock().owner = Some(context.waker().clone());
        self.advance(&mut state);
        match &mut *state {
            State::Ended(output) => output.take().map_or(Poll::Pending, Poll::Ready),
            State::Running(_) => Poll::Pending,
        }
    }

    /// Runs `cause`, which may wake the future, and then advances it on this thread until it has to wait. The thread
    /// must be within the context of the runtime.
    pub(crate) fn help(&self, cause: impl FnOnce()) {
        let mut state = self.state.lock();
        self.signal.0.lock().has_guest = true;
        cause();
        self.signal.0.lock().is_woken = false;
        loop {
            self.advance(&mut state);
            let mut wakeups = self.signal.0.lock();
            if !std::mem::take(&mut wakeups.is_woken) {
                wakeups.has_guest = false;
                break;
            }
        }
        if matches!(*state, State::Ended(_)) {
            self.wake_owner();
        }
    }

    /// Makes the owner poll the future. Must not be called during [`help`](Self::help).
    pub(crate) fn wake_owner(&self) {
        self.waker.wake_by_ref();
    }

    fn advance(&self, state: &mut State<T>) {
        if let State::Running(future) = state
            && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&self.waker))
        {
            *state = State::Ended(Some(output));
        }
    }
}
