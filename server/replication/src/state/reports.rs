//! The source's side of the question how current it is. [`tandem_link::freshness`] describes the exchange.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_link::freshness::{Report, Scope, Sending, SiteState};
use tandem_link::message::STANDING;
use tandem_link::{Hello, Message, SourceSession};
use tandem_lock::Mutex;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::Lsn;

/// Number of waiting reports above which every second one is dropped.
const WAITING_MAX: usize = 64;

/// A report, with the positions of the logs that have to be sent first.
#[derive(Debug)]
struct Waiting {
    ends: Vec<(StoredDatabase, Lsn)>,
    report: Report,
}

#[derive(Debug, Default)]
struct Answers {
    standing: Option<SiteState>,
    waiting: VecDeque<Waiting>,
}

/// The answers that wait for one receiver.
#[derive(Debug)]
pub(crate) struct Reports {
    scope: Scope,
    answers: Mutex<Answers>,
    /// Whether there may be an answer. Every batch of records reads this.
    has_answers: AtomicBool,
    /// Present if the receiver belongs to another group.
    _sending: Option<Sending>,
}

impl Reports {
    pub(crate) fn new(instance: &Instance, hello: &Hello, scope: Scope) -> Self {
        let begin = || {
            instance
                .freshness
                .with_table(|it| it.begin_sending(hello.server_id))
        };
        Self {
            scope,
            answers: Mutex::default(),
            has_answers: AtomicBool::new(false),
            _sending: (hello.kind == LinkKind::Peer).then(begin),
        }
    }

    /// Prepares the answers to a question.
    pub(crate) fn prepare(&self, instance: &Instance, asked_ms: u64) {
        let (own, standing) = (instance.current_origin(), instance.freshness.standing());
        let mut report = instance
            .freshness
            .with_table(|it| it.report(self.scope, own, now()));
        report.asked_ms = asked_ms;
        report.is_serving = standing == SiteState::Serving;
        // Read after the report, so that they include all that it speaks of.
        let databases = instance.store.opened();
        let ends = databases
            .filter(|it| self.scope.includes(Scope::Database(it.number)))
            .map(|it| (it.number, it.commit().head()))
            .collect();

        let mut answers = self.answers.lock();
        if answers.waiting.len() >= WAITING_MAX {
            answers.waiting = answers.waiting.drain(..).step_by(2).collect();
        }
        answers.waiting.push_back(Waiting { ends, report });
        answers.standing = Some(standing);
        self.has_answers.store(true, Ordering::Release);
    }

    /// Appends the answers that can be sent now.
    #[inline]
    pub(crate) fn take(&self, session: &SourceSession, out: &mut Vec<u8>) {
        if !self.has_answers.load(Ordering::Acquire) {
            return;
        }
        let mut answers = self.answers.lock();
        if let Some(standing) = answers.standing.take() {
            // A receiver that can never catch up must not wait for that.
            let idle = SiteState::Returning { busy_age_ms: None };
            encode_standing(if session.is_whole() { standing } else { idle }, out);
        }
        let is_due = |next: &mut Waiting| {
            let mut ends = next.ends.iter();
            ends.all(|(database, lsn)| session.has_sent(*database, *lsn))
        };
        while let Some(next) = answers.waiting.pop_front_if(is_due) {
            if session.is_whole() {
                Message::Freshness(Box::new(next.report)).encode(out);
            }
        }
        self.has_answers
            .store(!answers.waiting.is_empty(), Ordering::Release);
    }
}

pub(crate) fn encode_standing(standing: SiteState, out: &mut Vec<u8>) {
    Message::Pong {
        clock_ms: standing.encode(),
        asked_ms: STANDING,
    }
    .encode(out);
}
