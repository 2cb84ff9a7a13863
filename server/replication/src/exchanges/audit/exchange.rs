//! Carries one step of an audit over a link, on both sides.

use crate::state::downstream::Downstream;
use crate::state::outbox::Waiting;
use crate::state::shared::Shared;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::Message;
use tandem_merge::{DecodeError, Stamp};
use tandem_proto::StoredDatabase;
use tandem_store::resync::audit::{
    self, Answer, AuditError, Cursor, Held, Outcome, Question, Step,
};
use tandem_store::{Database, Lsn};
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep};

/// Longest wait for the records that the other side holds.
const LAG_MAX: Duration = Duration::from_secs(30);
/// Interval at which that wait looks at the database.
const POLL_PERIOD: Duration = Duration::from_millis(10);

/// The reason why a step has no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Thread(#[from] JoinError),
    #[error("the receiver lags, is damaged or incomplete, or is in a full resync")]
    Declined,
}

/// Compares the data at the cursor with that of a receiver.
pub(super) async fn compare(
    downstream: &Downstream,
    database: &Arc<Database>,
    cursor: Cursor,
    now: Stamp,
) -> Result<Outcome, StepError> {
    let read = Arc::clone(database);
    let (step, question) = spawn_blocking(move || Step::begin(&read, cursor, now)).await??;
    let mut frame = Vec::new();
    Message::AuditQuestion {
        database: database.number,
        question: &question.encode(),
    }
    .encode(&mut frame);
    let sent_bytes = frame.len();
    let awaited = downstream.expect_answer();
    // The question waits for no record here, because that would hold up the published messages after it.
    let waiting = Waiting {
        database: database.number,
        lsn: Lsn::ZERO,
        frame: frame.into(),
    };
    if !downstream.outbox.add(waiting) {
        return Err(AuditError::Lagging.into());
    }
    downstream.wake.notify_one();
    let received = awaited.await.unwrap_or_default();
    if received.is_empty() {
        return Err(StepError::Declined);
    }
    let answer = Answer::decode(&received)?;
    catch_up(database, &answer.held).await;
    let read = Arc::clone(database);
    let mut outcome = spawn_blocking(move || step.judge(&read, &answer)).await??;
    outcome.bytes += (sent_bytes + received.len()) as u64;
    Ok(outcome)
}

/// Answers the source's questions, each with the number of its database, until the link ends.
pub(crate) async fn answer_questions(
    shared: &Shared,
    mut questions: mpsc::Receiver<(StoredDatabase, Vec<u8>)>,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
) {
    while let Some((number, question)) = questions.recv().await {
        let answered = answer_one(shared, number, &question).await;
        let answer = answered.unwrap_or_else(|error| {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(database = number.0, error, "audit declined");
            Vec::new()
        });
        let mut frame = Vec::new();
        Message::AuditAnswer { answer: &answer }.encode(&mut frame);
        drop(outgoing.send(frame));
    }
}

async fn answer_one(
    shared: &Shared,
    number: StoredDatabase,
    question: &[u8],
) -> Result<Vec<u8>, StepError> {
    let question = Question::decode(question)?;
    let database = shared.instance.store.get(number).cloned();
    let database = database.ok_or(AuditError::Lagging)?;
    catch_up(&database, &question.held).await;
    let answer = spawn_blocking(move || audit::answer(&database, &question)).await??;
    Ok(answer.encode())
}

/// Waits until a database has these records, for at most [`LAG_MAX`].
async fn catch_up(database: &Database, held: &Held) {
    let deadline = Instant::now() + LAG_MAX;
    while !held.is_reached_by(database) && Instant::now() < deadline {
        sleep(POLL_PERIOD).await;
    }
}
