//! Sends all databases to one receiver, each within its window.

use super::feed::{Audience, Backlog, Feed, FeedError, ready_joint, send_joint};
use super::prefix::{Prefix, PrefixFeed};
use super::progress::DatabaseProgress;
use super::pulse::Pulse;
use super::receiver::Receiver;
use super::settings::SourceSettings;
use crate::clock::Now;
use crate::message::{FullMode, Hello, HelloDatabase, Lead, Message, Verdict, Welcome};
use crate::message::{InstanceIds, WelcomeDatabase};
use crate::reservations::{Announcements, Owner};
use crate::session::chain::Linked;
use crate::session::endpoint::{Endpoint, count};
use crate::session::milestone::{Extent, Milestone};
use crate::session::state::state_of;
use crate::session::window::Window;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_proto::StoredDatabase;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_store::database::Sending;
use tandem_store::log::RecentBudget;
use tandem_store::{Database, Lsn, Store};

/// Number of full batches that are kept in memory for a replica of a leader, over all databases.
const RECENT_BATCHES_MAX: usize = 4;

/// Whether an answer only repeats the receiver's own state, because this instance did not have the partition. If the
/// partition has returned since, the answer may not match its table of origins.
fn is_placeholder(store: &Store, hello: &Hello, answer: &WelcomeDatabase) -> bool {
    let can_continue = |database: &Arc<Database>| {
        let (commit, answered) = (database.commit(), &answer.origins);
        let known = commit.history.origins.iter().take(answered.len());
        !database.place().is_absent() && known.eq(answered.iter())
    };
    answer.repeats(hello) && !store.get(answer.number).is_some_and(can_continue)
}

/// The source's session for one connection.
pub struct SourceSession {
    endpoint: Arc<Endpoint>,
    settings: SourceSettings,
    receiver: Arc<Receiver>,
    hello: Arc<Hello>,
    feeds: BTreeMap<StoredDatabase, Feed>,
    /// Databases that are sent only up to a hole. They also count as refused.
    prefixes: Vec<PrefixFeed>,
    refused: BTreeSet<StoredDatabase>,
    /// Absent partitions for which the receiver has got its own origins back. Their records need another handshake.
    placeholders: BTreeSet<StoredDatabase>,
    /// Whether databases that the handshake did not name are sent, too.
    sends_all: bool,
    /// Number of the database that was served last.
    last: StoredDatabase,
    /// Version of the reservations that were announced last; 0 for none.
    reservations: u64,
    announcements: Announcements,
    /// Keeps a replica in the [chain](Endpoint::chain).
    replica: Option<Arc<Linked>>,
    /// The instances above this one that were named to it last.
    named: Option<InstanceIds>,
    /// Present if the receiver is a replica of a leader.
    pulse: Option<Pulse>,
    /// Limits the unsent records that are kept in memory for such a replica.
    budget: RecentBudget,
    /// Databases in which a replica was ahead before this instance became its primary. Only a handshake with a primary
    /// starts their handover.
    behind: Vec<Arc<Database>>,
    /// Whether it keeps those records. If this instance follows another one instead, a new handshake refuses it.
    stays_ahead: bool,
}

impl std::fmt::Debug for SourceSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SourceSession")
            .field("receiver", &self.receiver)
            .finish_non_exhaustive()
    }
}

impl Drop for SourceSession {
    /// Tells the elector which records a voter has acknowledged. If it had to sync them, only databases in which
    /// it has done so count.
    fn drop(&mut self) {
        let receiver = &self.receiver;
        if self.hello.kind == LinkKind::Replica {
            self.endpoint.replicas.remove_link(&self.hello.instance_id);
        }
        let Some((term, Some(must_sync))) = *receiver.voting.lock() else {
            return;
        };
        let extent = |number: &StoredDatabase| {
            let counted = |it: &mut DatabaseProgress| {
                (!must_sync || it.is_synced()).then(|| Arc::clone(&it.database))
            };
            let database = receiver.progress(*number, counted)??;
            Extent::of(&database, &receiver.acknowledged(&database)?)
        };
        let extents = self.feeds.keys().filter_map(extent).collect();
        let leader = self.endpoint.quorum.id().clone();
        let milestone = Milestone::of_link(self.hello.run, term, leader, extents);
        let hearing = &self.endpoint.hearing;
        hearing.leave_milestone(receiver.instance_id.clone(), milestone);
    }
}

impl SourceSession {
    /// Begins a session after the handshake.
    pub fn begin(
        store: &Store,
        endpoint: &Arc<Endpoint>,
        receiver: &Arc<Receiver>,
        (hello, welcome): (&Arc<Hello>, &Welcome),
        settings: SourceSettings,
        now: Now,
    ) -> Result<Self, FeedError> {
        let term = match welcome.lead {
            Lead::Quorum(term) if hello.kind == LinkKind::Replica => Some(term),
            _ => None,
        };
        *receiver.voting.lock() = term.map(|term| (term, None));
        let mut session = Self {
            endpoint: Arc::clone(endpoint),
            settings,
            receiver: Arc::clone(receiver),
            hello: Arc::clone(hello),
            feeds: BTreeMap::new(),
            prefixes: Vec::new(),
            refused: BTreeSet::new(),
            placeholders: BTreeSet::new(),
            sends_all: true,
            last: StoredDatabase(0),
            reservations: 0,
            announcements: welcome.announcements(hello.version),
            replica: (hello.kind == LinkKind::Replica)
                .then(|| endpoint.chain.link_replica(&hello.instance_id)),
            named: None,
            pulse: term.map(Pulse::new),
            budget: RecentBudget::new(RECENT_BATCHES_MAX * settings.sizes.bytes),
            behind: Vec::new(),
            stays_ahead: false,
        };
        if hello.kind == LinkKind::Replica {
            endpoint.replicas.add_link(hello);
        }
        let is_early =
            hello.kind == LinkKind::Replica && matches!(welcome.lead, Lead::Unknown | Lead::Member);
        if welcome
            .databases
            .iter()
            .all(|it| it.verdict == Verdict::Partial)
        {
            count(&endpoint.served.partial);
        }
        let mut refused = Vec::new();
        for answer in &welcome.databases {
            if state_of(&answer.verdict) == LinkState::LostPlace {
                count(&endpoint.served.lost_places);
            }
            if matches!(answer.verdict, Verdict::Refused(_)) {
                refused.push(answer.number);
            } else if is_placeholder(store, hello, answer) {
                if !answer.origins.is_empty() {
                    session.placeholders.insert(answer.number);
                }
                if !answer.vv.is_empty() {
                    receiver.note_leftover(answer.number);
                }
            } else if let Some(database) = store.get(answer.number) {
                let announced = answer.origins.len();
                session.begin_database(database, &answer.verdict, announced, now)?;
                // The receiver of a partition does not trust an answer that repeats its own state.
                if !store.is_partitioned()
                    && let Some(feed) = session.feeds.get_mut(&answer.number)
                {
                    feed.note_welcome(&answer.vv);
                }
                let is_ahead =
                    |it: &HelloDatabase| it.number == answer.number && it.is_ahead_of(answer);
                if is_early && hello.databases.iter().any(is_ahead) {
                    session.behind.push(Arc::clone(database));
                    session.stays_ahead |= answer.verdict == Verdict::Partial;
                }
            }
        }
        receiver.note_begun(&refused);
        session.refused.extend(refused);
        Ok(session)
    }

    /// Begins a database. The receiver knows `announced` origins of its table.
    fn begin_database(
        &mut self,
        database: &Arc<Database>,
        verdict: &Verdict,
        announced: usize,
        now: Now,
    ) -> Result<(), FeedError> {
        let hello = &self.hello;
        let held = |held: &&HelloDatabase| held.number == database.number;
        let theirs = hello.databases.iter().find(held);
        let endpoint = &self.endpoint;
        let view = endpoint.view(&hello.instance_id, hello.run, database.number);
        {
            let commit = database.commit();
            let table = &commit.history.origins;
            let mut view = view.lock();
            view.set_own(hello.own, table);
            if let Some(theirs) = theirs {
                view.raise_all(&theirs.origins, &theirs.vv, table);
            }
        }
        // Replicas belong to this group and do not write while this instance does.
        let leaves = self.receiver.kind != LinkKind::Replica;
        let sending = leaves.then(|| Sending::begin(database));
        let audience = match self.receiver.kind {
            LinkKind::Handover => Audience::Candidate,
            _ if self.pulse.is_some() => Audience::Follower,
            _ => Audience::Outsider,
        };
        let sizes = self.settings.sizes;
        let mut feed = Feed::new(
            database,
            Arc::clone(&view),
            verdict,
            announced,
            sizes,
            (audience, sending),
        )?;
        if audience == Audience::Follower {
            feed.keep_recent(self.budget.clone());
        }
        if self.receiver.kind != LinkKind::Peer && !hello.version.is_previous() {
            feed.join_parts();
        }
        let numbering = theirs.map_or_else(Vec::new, |held| {
            held.origins.iter().map(|(_, origin)| origin).collect()
        });
        let window = Window::new(self.settings.window_bytes);
        let mut progress = DatabaseProgress::new(
            database,
            Arc::clone(&view),
            window,
            numbering,
            feed.lsn(),
            now,
        );
        progress.state = state_of(verdict);
        progress.is_overwritten = *verdict == Verdict::Full(FullMode::Overwrite);
        self.receiver.enter(progress);

        let known = view.lock().clone();
        if let Some(prefix) = Prefix::open(database, self.receiver.kind, &known) {
            self.refused.insert(database.number);
            self.prefixes.push(PrefixFeed {
                prefix,
                view,
                announced,
            });
        } else {
            self.feeds.insert(database.number, feed);
        }
        Ok(())
    }

    /// Limits the session to the databases of its handshake.
    pub fn exclude_other_databases(&mut self) {
        self.sends_all = false;
    }

    /// Returns databases that were opened after the handshake.
    fn new_databases<'s>(&self, store: &'s Store) -> impl Iterator<Item = &'s Arc<Database>> {
        store.opened().filter(|database| {
            let number = database.number;
            self.sends_all && !self.feeds.contains_key(&number) && !self.refused.contains(&number)
        })
    }

    /// Whether there is work besides that of the feeds.
    fn has_other_work(&self, store: &Store) -> bool {
        self.new_databases(store).next().is_some()
            || self.prefixes.iter().any(|it| it.is_ready(&self.receiver))
    }

    /// Returns the number of a joint write that can be sent.
    fn ready_joint(&self, store: &Store) -> Option<u64> {
        if !self.feeds.values().any(Feed::has_part) || self.new_databases(store).next().is_some() {
            return None;
        }
        ready_joint(&self.feeds)
    }

    /// Appends a joint write, if one can be sent. Returns whether it did.
    fn step_joint(&mut self, store: &Store, now: Now, out: &mut Vec<u8>) -> bool {
        let Some(number) = self.ready_joint(store) else {
            return false;
        };
        send_joint(&mut self.feeds, number, &self.receiver, out);
        if let Some(pulse) = &mut self.pulse {
            pulse.sent_records(now);
        }
        true
    }

    /// Whether [`step`](Self::step) has work now. A full resync that waits for a permit can become
    /// ready without an event, so the caller should check once a second.
    pub fn is_ready(&self, store: &Store) -> bool {
        self.has_other_work(store)
            || self.ready_joint(store).is_some()
            || self
                .feeds
                .values()
                .any(|feed| feed.is_ready(&self.endpoint, &self.receiver))
    }

    /// Appends the next batch to `out`, serving the databases round-robin. Returns whether there was any work. May read
    /// files and wait briefly for a scan.
    pub fn step(&mut self, store: &Store, now: Now, out: &mut Vec<u8>) -> Result<bool, FeedError> {
        let new: Vec<_> = self.new_databases(store).cloned().collect();
        for database in new {
            if self.placeholders.contains(&database.number) {
                return Err(FeedError::Returned);
            }
            self.begin_database(&database, &Verdict::Partial, 0, now)?;
        }
        if let Some(prefix) = self
            .prefixes
            .iter_mut()
            .find(|it| it.is_ready(&self.receiver))
        {
            prefix.step(&self.receiver, self.settings.sizes, out);
            return Ok(true);
        }
        if self.step_joint(store, now, out) {
            return Ok(true);
        }
        let next = self.last.next();
        let order: Vec<StoredDatabase> = self
            .feeds
            .range(next..)
            .chain(self.feeds.range(..next))
            .map(|(number, _)| *number)
            .collect();
        for number in order {
            let Some(feed) = self.feeds.get_mut(&number) else {
                continue;
            };
            let begin_scan = self.settings.begin_scan;
            if feed.step(&self.endpoint, &self.receiver, begin_scan, out)? {
                self.last = number;
                if let Some(pulse) = &mut self.pulse {
                    pulse.sent_records(now);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Appends a batch of each database whose unsent records are all in memory, and returns the work that remains. Unlike
    /// [`step`](Self::step), it does not wait for the disk. Only a replica of a leader has records in memory.
    pub fn step_in_memory(
        &mut self,
        store: &Store,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Result<Backlog, FeedError> {
        let before = out.len();
        let mut backlog = Backlog::Empty;
        for feed in self.feeds.values_mut() {
            backlog = backlog.max(feed.step_in_memory(&self.endpoint, &self.receiver, out)?);
        }
        if self.step_joint(store, now, out) {
            backlog = backlog.max(Backlog::InMemory);
        }
        if out.len() > before
            && let Some(pulse) = &mut self.pulse
        {
            pulse.sent_records(now);
        }
        Ok(if self.has_other_work(store) {
            Backlog::OnDisk
        } else {
            backlog
        })
    }

    /// Whether the receiver is a replica of a leader.
    pub fn has_leader(&self) -> bool {
        self.pulse.is_some()
    }

    /// Appends the messages of quorum mode that are due. Must follow each step, before its frames are sent.
    /// Returns the milliseconds after which to call it again, or `None` if the receiver does not follow a leader.
    pub fn pulse(&mut self, now: Now, out: &mut Vec<u8>) -> Result<Option<u64>, FeedError> {
        let quorum = &self.endpoint.quorum;
        let Some(pulse) = &mut self.pulse else {
            let could_follow = self.hello.kind == LinkKind::Replica;
            let is_over = could_follow && quorum.is_member() && quorum.leading().is_some();
            return if is_over {
                Err(FeedError::TermOver)
            } else {
                Ok(None)
            };
        };
        let duties = quorum.duties_of(pulse.term, &self.receiver.instance_id);
        let duties = duties.ok_or(FeedError::TermOver)?;
        let is_due = pulse.take_beacon(now);
        for (number, feed) in &mut self.feeds {
            if is_due {
                feed.head(&self.receiver, out)?;
            }
            let (committed, sent) = feed.commit_point();
            pulse.tell(*number, committed, sent, out);
        }
        if is_due {
            pulse.tell_ailment(self.endpoint.hearing.own_ailment(), out);
            Message::Beacon {
                sent_ms: now.uptime_ms,
                is_voter: duties.is_voter,
                is_durable: duties.must_sync,
            }
            .encode(out);
        }
        Ok(Some(pulse.wait_ms(now)))
    }

    /// Whether the database's log below this LSN was sent.
    pub fn has_sent(&self, database: StoredDatabase, lsn: Lsn) -> bool {
        match self.feeds.get(&database) {
            Some(feed) => feed.lsn() >= lsn,
            // A database that was opened after the handshake begins with the next step.
            None => lsn == Lsn::ZERO || self.refused.contains(&database),
        }
    }

    /// Whether no database was refused.
    pub fn is_whole(&self) -> bool {
        self.refused.is_empty()
    }

    /// Appends the messages that are due once a second: the positions of the logs, the reservations
    /// for a replica, and a ping.
    pub fn tick(&mut self, now: Now, out: &mut Vec<u8>) -> Result<(), FeedError> {
        let is_promoted = self.behind.iter().any(|it| it.own().is_some());
        if is_promoted || (self.stays_ahead && self.endpoint.chain.follows()) {
            return Err(FeedError::TermOver);
        }
        if !self.prefixes.is_empty() && self.prefixes.iter().all(PrefixFeed::is_delivered) {
            return Err(FeedError::Hole);
        }
        self.receiver.sample_heads(now);
        for feed in self.feeds.values_mut() {
            feed.head(&self.receiver, out)?;
        }
        if matches!(self.receiver.owner, Some(Owner::Replica(_))) {
            let reservations = &self.endpoint.reservations;
            reservations.announce((&mut self.reservations, &mut self.announcements), now, out);
            self.tend_chain(out);
        }
        Message::Ping {
            clock_ms: now.wall_ms,
        }
        .encode(out);
        Ok(())
    }

    /// Notes whether a replica is ahead, and names the instances above this one to it.
    fn tend_chain(&mut self, out: &mut Vec<u8>) {
        let Some(replica) = &self.replica else {
            return;
        };
        let is_within = |number: &StoredDatabase| {
            let database = self
                .receiver
                .progress(*number, |it| Arc::clone(&it.database));
            database.is_some_and(|it| self.receiver.is_within(&it))
        };
        replica.set_ahead(!self.refused.is_empty() || !self.feeds.keys().all(is_within));
        let above = self.endpoint.chain.above();
        if self.named.as_ref() != Some(&above) {
            self.named = Some(above.clone());
            Message::Chain(above).encode(out);
        }
    }
}
