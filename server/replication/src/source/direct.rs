//! The part of an I/O thread in quorum mode: it sends the records that it has logged over the links that are lent, and
//! reads the acks that its replies wait for. No other thread takes part in such a write.

use super::round::{User, receive_lent, send_lent};
use crate::state::shared::Shared;
use crate::state::voter_links::{Loan, VoterLink};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use smallvec::SmallVec;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;

/// One thread's view of the links to the voters.
#[derive(Default)]
pub struct DirectLinks {
    links: Vec<Arc<VoterLink>>,
    /// Version of the list that `links` is a copy of.
    version: u64,
    /// Indexes of the links that had input in the last wait.
    readable: Vec<usize>,
}

impl DirectLinks {
    /// Follows changes of the links. To be called before each wait for events.
    #[inline]
    pub fn refresh(&mut self, shared: &Shared) {
        self.readable.clear();
        shared
            .voter_links
            .refresh(&mut self.version, &mut self.links);
    }

    /// Whether any link is lent.
    #[inline]
    pub fn has_lent(&self) -> bool {
        self.links.iter().any(|link| link.is_lent())
    }

    /// Sends the written records to the voters that commits need. The tasks serve the others.
    pub fn send(&self, shared: &Shared) {
        if self.links.is_empty() {
            return;
        }
        shared.voter_links.note_write(uptime_ms());
        let is_needed = |link: &Arc<VoterLink>| {
            let receiver = &link.downstream.receiver;
            receiver.has_voted() && !receiver.is_spare()
        };
        for link in self.links.iter().filter(|link| link.is_lent()) {
            // The needed voter may have left, and with several databases each voter may have been late in one.
            if link.downstream.receiver.is_spare() && self.links.iter().any(is_needed) {
                continue;
            }
            link.with_lent(|channel| {
                if !channel.session.is_ready(&shared.instance.store) {
                    return Ok(Loan::Continues);
                }
                shared.voter_links.direct_batches.fetch_add(1, Relaxed);
                send_lent(shared, &link.downstream, channel, User::Worker)
            });
        }
    }

    /// Waits until a lent link has input, or the thread's own `events` are ready. Returns whether they are.
    ///
    /// The links are not among those events, so that an ack wakes only the threads that wait for one.
    pub fn wait(&mut self, events: BorrowedFd<'_>, timeout: Duration) -> io::Result<bool> {
        let mut indexes = SmallVec::<usize, 8>::new();
        let mut polled = SmallVec::<PollFd<'_>, 8>::new();
        polled.push(PollFd::from_borrowed_fd(events, PollFlags::IN));
        for (index, link) in self.links.iter().enumerate() {
            if link.is_lent() {
                indexes.push(index);
                polled.push(PollFd::new(&*link.socket, PollFlags::IN));
            }
        }
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        poll(&mut polled, Some(&timeout))?;
        for (index, socket) in indexes.into_iter().zip(&polled[1..]) {
            if !socket.revents().is_empty() {
                self.readable.push(index);
            }
        }
        Ok(!polled[0].revents().is_empty())
    }

    /// Handles the input that the last wait has found.
    pub fn receive(&mut self, shared: &Shared) {
        for index in self.readable.drain(..) {
            let link = &self.links[index];
            link.with_lent(|channel| receive_lent(shared, &link.downstream, channel, User::Worker));
        }
    }
}
