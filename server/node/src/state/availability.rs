//! Whether the server accepts writes and serves reads, and the errors if it does not.

use super::server::Server;
use std::sync::atomic::Ordering;
use tandem_instance::identity::StoredRole;
use tandem_proto::status::{LinkState, LinkStatus};
use tandem_proto::{Code, Refusal};

impl Server {
    /// Checks whether clients' writes are accepted.
    #[inline]
    pub fn accepts_writes(&self) -> Result<(), Refusal> {
        let tuning = &self.tuning;
        if self.instance.is_writable()
            && tuning.replicas_needed.load(Ordering::Relaxed) == 0
            && !self.instance.import.is_active()
            && !tuning.is_hub.load(Ordering::Relaxed)
            && !self.site_hold.refuses()
        {
            return Ok(());
        }
        self.check_writes(self.instance.import.is_active())
    }

    /// Checks whether changes of users are accepted. Unlike writes, they are allowed during an import.
    pub fn accepts_user_changes(&self) -> Result<(), Refusal> {
        self.check_writes(false)
    }

    #[cold]
    fn check_writes(&self, is_imported: bool) -> Result<(), Refusal> {
        if self.instance.is_writable() {
            if self.tuning.is_hub.load(Ordering::Relaxed) {
                let text = "This is a hub, which only forwards writes; write to a member";
                return Err(Refusal::fixed(Code::ReadOnly, text));
            }
            if is_imported {
                let text =
                    "You can't write during an import from Redis; end it with TANDEM IMPORT STOP";
                return Err(Refusal::fixed(Code::ReadOnly, text));
            }
            if let Some(refusal) = self.site_hold.refusal() {
                return Err(refusal);
            }
            let needed = self.tuning.replicas_needed.load(Ordering::Relaxed);
            if self.tuning.replicas_good.load(Ordering::Relaxed) >= needed {
                return Ok(());
            }
            return Err(Refusal::fixed(
                Code::NoReplicas,
                "Not enough good replicas to write.",
            ));
        }
        let role = self.instance.meta().role;
        if role == StoredRole::Writer {
            if let Some(reason) = self.instance.describe_discard() {
                return Err(Refusal::new(Code::Loading, reason));
            }
            self.check_room_for_role()?;
        }
        let text = match role {
            StoredRole::Replica => "You can't write against a read only replica.",
            _ if !self.instance.config.read().sync_voters.is_empty() => {
                let obstacle = self.instance.elections.report.lock().obstacle.clone();
                let remedy = obstacle
                    .as_deref()
                    .unwrap_or("start them, or write to the primary");
                let text = format!("this instance waits for the others in sync-voters; {remedy}");
                return Err(Refusal::new(Code::ReadOnly, text));
            }
            _ if self.instance.is_managed() => "this instance waits for its role",
            _ => {
                "this instance waits for its role; write to the primary, or promote it \
                 with SLAVEOF NO ONE"
            }
        };
        Err(Refusal::fixed(Code::ReadOnly, text))
    }

    /// Fails if a full volume keeps this instance from taking a role, so that no client should wait for that.
    pub(crate) fn check_room_for_role(&self) -> Result<(), Refusal> {
        match self.instance.lack_of_room_for_role() {
            Some(text) => Err(Refusal::fixed(Code::Misconf, text)),
            None => Ok(()),
        }
    }

    /// Whether reads are rejected because the primary is unreachable, or data is missing or about to be discarded.
    #[inline]
    pub fn is_stale(&self) -> bool {
        self.tuning.is_stale.load(Ordering::Relaxed) && self.is_still_stale()
    }

    /// The flag outlasts a full resync until the next review.
    #[cold]
    fn is_still_stale(&self) -> bool {
        self.needs_link_to_read() || self.lacks_most_data() || self.discards_data()
    }

    fn discards_data(&self) -> bool {
        self.instance.describe_discard().is_some()
    }

    /// Returns the error for commands that [`is_stale`](Self::is_stale) rejects.
    #[cold]
    pub fn stale_reason(&self) -> Refusal {
        if let Some(reason) = self.instance.describe_discard() {
            Refusal::new(Code::Loading, reason)
        } else if !self.needs_link_to_read() || self.lacks_most_data() {
            Refusal::fixed(
                Code::Loading,
                "files of this instance were damaged; it takes its data from another one",
            )
        } else {
            Refusal::fixed(
                Code::MasterDown,
                "Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
            )
        }
    }

    /// Whether this is a replica that serves reads only while it is linked to its primary.
    fn needs_link_to_read(&self) -> bool {
        let serves_stale = self.instance.config.read().replica_serve_stale_data;
        !serves_stale && self.instance.meta().role == StoredRole::Replica
    }

    /// Whether most of a database is missing after damage.
    fn lacks_most_data(&self) -> bool {
        let mut opened = self.instance.store.opened();
        opened.any(|database| database.lacks_most_data()) || self.instance.lost_database().is_some()
    }

    /// Returns the number of replicas that satisfy `min-replicas-max-lag`.
    pub fn good_replicas(&self) -> usize {
        self.tuning.replicas_good.load(Ordering::Relaxed)
    }

    /// Updates the state that depends on links: timely replicas and stale data.
    pub fn refresh_link_health(&self) {
        let (needed, lag) = {
            let config = self.instance.config.read();
            (
                config.min_replicas_to_write as usize,
                config.min_replicas_max_lag,
            )
        };
        let tuning = &self.tuning;
        let mut stale = false;
        if let Some(links) = self.links() {
            if needed > 0 {
                let good = links.count_in_time(lag);
                tuning.replicas_good.store(good, Ordering::Relaxed);
            }
            let is_streaming = |link: &LinkStatus| link.state == LinkState::Streaming;
            stale = self.needs_link_to_read() && !links.status().0.iter().any(is_streaming);
        }
        stale |= self.lacks_most_data() || self.discards_data();
        // A lag of 0 disables the check, as in Redis.
        let needed = if lag.is_zero() { 0 } else { needed };
        tuning.replicas_needed.store(needed, Ordering::Relaxed);
        tuning.is_stale.store(stale, Ordering::Relaxed);
    }
}
