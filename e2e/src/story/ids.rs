//! Clients that generate ids with `INCR`, and reconnect when necessary. A duplicate id shows that two masters have
//! served them at the same time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Result;

use super::instance::Instance;
use crate::client::wait_for;

const CLIENTS: usize = 4;
const PAUSE: Duration = Duration::from_millis(1);
/// Long enough that a client stays with a master that hangs for a while.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// The replies that the clients have received.
#[derive(Debug, Default)]
pub struct Drawn {
    /// All ids, in order.
    pub ids: Vec<u64>,
    /// All error replies.
    pub refusals: Vec<String>,
}

impl Drawn {
    /// Returns the ids that were handed out more than once.
    pub fn duplicates(&self) -> Vec<u64> {
        let twice = self.ids.windows(2).filter(|pair| pair[0] == pair[1]);
        twice.map(|pair| pair[0]).collect()
    }

    /// Asserts that the clients have noticed nothing but closed connections: no duplicate, error or lost reply.
    #[track_caller]
    pub fn assert_is_seamless(&self) {
        assert_eq!(self.duplicates(), [0_u64; 0], "ids handed out twice");
        assert_eq!(self.refusals, [""; 0]);
        let count = self.ids.len() as u64;
        assert_eq!(self.ids.last(), Some(&count), "replies were lost");
    }
}

/// Running clients; they stop at drop.
#[derive(Debug)]
pub struct IdClients {
    drawn: Arc<Mutex<Drawn>>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl IdClients {
    /// Starts clients that increment a new key.
    pub fn start(service: Instance, key: &'static str) -> Self {
        let (drawn, is_over) = (Arc::<Mutex<Drawn>>::default(), Arc::<AtomicBool>::default());
        let start = |_| {
            let (drawn, is_over) = (Arc::clone(&drawn), Arc::clone(&is_over));
            std::thread::spawn(move || draw(service, key, &drawn, &is_over))
        };
        let threads = (0..CLIENTS).map(start).collect();
        Self {
            drawn,
            is_over,
            threads,
        }
    }

    /// Waits until this many more ids were handed out.
    pub fn wait_for_more(&self, count: usize) -> Result<()> {
        let drawn = || lock(&self.drawn).ids.len();
        let wanted = drawn() + count;
        wait_for("more ids", Duration::from_mins(1), || {
            Ok((drawn() >= wanted).then_some(()))
        })
    }

    /// Stops the clients and returns their replies.
    pub fn finish(self) -> Drawn {
        let drawn = Arc::clone(&self.drawn);
        drop(self);
        let mut drawn = std::mem::take(&mut *lock(&drawn));
        drawn.ids.sort_unstable();
        drawn
    }
}

impl Drop for IdClients {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().ok();
        }
    }
}

fn lock(drawn: &Mutex<Drawn>) -> MutexGuard<'_, Drawn> {
    drawn.lock().unwrap_or_else(PoisonError::into_inner)
}

fn draw(service: Instance, key: &str, drawn: &Mutex<Drawn>, is_over: &AtomicBool) {
    let mut kept = None;
    while !is_over.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE);
        let connect = || service.connect_with(REPLY_TIMEOUT).ok();
        let Some(mut connection) = kept.take().or_else(connect) else {
            continue;
        };
        match redis::cmd("INCR").arg(key).query(&mut connection) {
            Ok(id) => {
                lock(drawn).ids.push(id);
                kept = Some(connection);
            }
            Err(error) if error.code().is_some() => lock(drawn).refusals.push(error.to_string()),
            Err(_) => {}
        }
    }
}
