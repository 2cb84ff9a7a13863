//! `DEBUG HOLD`, `STEP`, `RELEASE` and `TASKS`, with which tests control background tasks.

use super::flow::Flow;
use crate::state::server::Server;
use std::fmt::Write;
use std::time::{Duration, Instant};
use tandem_instance::base::background::Task;
use tandem_proto::reply::Reply;
use tandem_store::hold::HoldPoint;

/// Longest wait for the end of a step.
const WAIT_MAX: Duration = Duration::from_mins(1);
const POLL_PERIOD: Duration = Duration::from_millis(2);

const OK: &[u8] = b"+OK\r\n";
const TIMED_OUT: &[u8] =
    b"-ERR the task had no work, or its step has not ended; it is held until DEBUG RELEASE\r\n";
const WITHDRAWN: &[u8] = b"-ERR another client has held or released the task before its step\r\n";

/// Holds a task, and replies when its running step has ended.
pub(super) fn hold(server: &Server, name: &[u8], reply: &mut Reply<'_>) -> Flow {
    let Some(point) = point_to_hold(server, name, reply) else {
        return Flow::Next;
    };
    point.hold();
    Flow::Spawn(Box::pin(async move {
        let has_stopped = wait_for_stop(&point).await;
        if has_stopped { OK } else { TIMED_OUT }.to_vec()
    }))
}

/// Holds a task after one more step, and replies when that has ended.
pub(super) fn step(server: &Server, name: &[u8], reply: &mut Reply<'_>) -> Flow {
    let Some(point) = point_to_hold(server, name, reply) else {
        return Flow::Next;
    };
    let step = point.allow_step();
    server.upkeep.wake();
    Flow::Spawn(Box::pin(async move {
        let outcome = if !wait_for_stop(&point).await {
            TIMED_OUT
        } else if point.has_begun(step) {
            OK
        } else {
            WITHDRAWN
        };
        outcome.to_vec()
    }))
}

/// Waits until a held task has no step left. Returns false after [`WAIT_MAX`].
async fn wait_for_stop(point: &HoldPoint) -> bool {
    let deadline = Instant::now() + WAIT_MAX;
    while point.is_stepping() {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
    true
}

fn point_to_hold(server: &Server, name: &[u8], reply: &mut Reply<'_>) -> Option<HoldPoint> {
    let task = find(name, reply)?;
    tracing::warn!(
        task = task.name(),
        "background task held until DEBUG RELEASE"
    );
    Some(server.instance.work(task).hold_point().clone())
}

/// Lets a task run freely.
pub(super) fn release(server: &Server, name: &[u8], reply: &mut Reply<'_>) {
    if let Some(task) = find(name, reply) {
        tracing::info!(task = task.name(), "background task released");
        server.instance.work(task).hold_point().release();
        server.upkeep.wake();
        reply.ok();
    }
}

/// Replies with a line for each task.
pub(super) fn list(server: &Server, reply: &mut Reply<'_>) {
    let mut text = String::new();
    for task in Task::ALL {
        let work = server.instance.work(task);
        let point = work.hold_point();
        let held = u8::from(point.is_held());
        _ = write!(text, "{}:held={held},steps={}", task.name(), point.steps());
        if let Some(rate) = work.rate() {
            _ = write!(text, ",rate={rate},bytes={}", work.read_bytes());
        }
        text.push_str("\r\n");
    }
    reply.bulk(text.as_bytes());
}

/// Returns the task with this name, or replies with an error.
fn find(name: &[u8], reply: &mut Reply<'_>) -> Option<Task> {
    let task = Task::named(name);
    if task.is_none() {
        let names = Task::ALL.map(Task::name).join(", ");
        reply.error_display(format_args!("ERR unknown task; use one of {names}"));
    }
    task
}
