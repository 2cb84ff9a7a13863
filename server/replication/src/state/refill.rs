//! Decides when a link asks its source to refill the damaged databases of this instance, which the repair of ranges
//! has not healed.
//!
//! ```text
//! damage ─▶ hello asks ─▶ transfer ─▶ switch to the new tree
//!              ▲   └─ put off ─┴─ failed ─▶ the link streams the log ─┐
//!              └──────────────────── after a pause ───────────────────┘
//! ```
//!
//! The damaged data serves until the switch, so an attempt that fails loses nothing.

use super::repair_state::RepairState;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::identity::Target;
use tandem_link::paused::PausedResyncs;
use tandem_link::receiver::request_refills;
use tandem_link::{Hello, Verdict, Welcome};
use tandem_proto::Backoff;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;

/// Pause after an attempt that transferred nothing.
const PAUSE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(16));
/// Time for which a master with replicas waits for a switchover, which is faster if one of them is intact.
const SWITCHOVER_WAIT: Duration = Duration::from_secs(15);

/// Progress of the latest attempt.
#[derive(Debug, Default)]
enum Attempt {
    #[default]
    None,
    /// The hello has asked for these databases.
    Asked(Vec<StoredDatabase>),
    /// The source has agreed at this time.
    Running(Instant),
}

/// The attempts of one link.
#[derive(Debug)]
pub(crate) struct Refill {
    kind: LinkKind,
    source: Target,
    attempt: Attempt,
    /// Uptime at the start of an attempt that was cut, until the source answers again.
    cut_begun_ms: Option<u64>,
    /// Earliest time of the next attempt; `None` while no damage is known.
    due_at: Option<Instant>,
    pause: Backoff,
    /// Describes the outcome of the latest attempt.
    progress: Option<String>,
}

impl Refill {
    pub(crate) fn new(kind: LinkKind, source: Target) -> Self {
        Self {
            kind,
            source,
            attempt: Attempt::None,
            cut_begun_ms: None,
            due_at: None,
            pause: PAUSE,
            progress: None,
        }
    }

    /// Returns the damage if the link should ask for a refill now.
    pub(crate) fn due(&mut self, instance: &Instance, repair: &RepairState) -> Option<String> {
        let Some(damage) = instance.damage() else {
            *self = Self::new(self.kind, self.source.clone());
            return None;
        };
        let is_source = match self.kind {
            LinkKind::Replica => true,
            // A voter takes records only from its own group.
            LinkKind::Peer => !instance.quorum.is_member(),
            LinkKind::Handover => false,
        };
        let due_at = self.due_at.get_or_insert_with(|| {
            let may_switch_over = instance.is_writable() && !instance.meta().siblings.is_empty();
            Instant::now()
                + if may_switch_over {
                    SWITCHOVER_WAIT
                } else {
                    Duration::ZERO
                }
        });
        let is_busy = instance.store.opened().any(|it| it.is_resyncing());
        let is_due = Instant::now() >= *due_at && repair.allows_refill();
        (is_source && !is_busy && is_due).then_some(damage)
    }

    /// Adds the request to a hello if it is due, or if it continues a paused transfer, which would otherwise be given up.
    pub(crate) fn ask(
        &mut self,
        instance: &Instance,
        repair: &RepairState,
        paused: &PausedResyncs,
        hello: &mut Hello,
    ) {
        self.attempt = Attempt::None;
        let is_due = self.due(instance, repair).is_some();
        // An attempt without progress would fail again, and keep the link from streaming the log.
        let continues = self.cut_begun_ms.is_some_and(|begun_ms| {
            let mut databases = hello.databases.iter();
            databases.any(|it| paused.moved_ms(it.number) > Some(begun_ms))
        });
        if !is_due && !continues {
            return;
        }
        self.attempt = Attempt::Asked(request_refills(&instance.store, hello));
        self.due_at = self.due_at.max(Some(Instant::now() + self.pause.fail()));
    }

    /// Notes the answer of the source.
    pub(crate) fn answered(&mut self, welcome: &Welcome) {
        self.cut_begun_ms = None;
        let Attempt::Asked(numbers) = std::mem::take(&mut self.attempt) else {
            return;
        };
        let mut obstacle = "its data is damaged too";
        let answers = welcome.databases.iter();
        for answer in answers.filter(|it| numbers.contains(&it.number)) {
            match &answer.verdict {
                Verdict::Full(_) => {
                    self.attempt = Attempt::Running(Instant::now());
                    self.progress = Some(format!("being refilled from {}", self.source));
                    return;
                }
                Verdict::Refused(refusal) => obstacle = &refusal.reason,
                Verdict::Partial => {}
            }
        }
        self.wait_because(obstacle);
    }

    /// Notes the end of the connection. A transfer that cannot continue is followed by a pause that is at least as
    /// long, so the link streams the log for at least half of the time.
    pub(crate) fn link_lost(&mut self, instance: &Instance, reason: &str) {
        match std::mem::take(&mut self.attempt) {
            _ if instance.damage().is_none() => {}
            Attempt::None => {}
            Attempt::Asked(_) => self.wait_because(reason),
            Attempt::Running(since) => {
                let took_ms = since.elapsed().as_millis() as u64;
                self.cut_begun_ms = Some(uptime_ms().saturating_sub(took_ms));
                self.due_at = self.due_at.max(Some(Instant::now() + since.elapsed()));
                self.wait_because(reason);
            }
        }
    }

    fn wait_because(&mut self, reason: &str) {
        let source = &self.source;
        let progress = Some(format!("waiting for a refill from {source}: {reason}"));
        if self.progress != progress {
            tracing::warn!(%source, reason, "the refill has to wait, serving the readable data meanwhile");
        }
        self.progress = progress;
    }

    /// Describes the latest attempt, if there was one.
    pub(crate) fn progress(&self) -> Option<String> {
        self.progress.clone()
    }
}
