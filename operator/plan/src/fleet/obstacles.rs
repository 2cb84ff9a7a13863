//! Reports obstacles as conditions, and applies them to `Ready` and `Writable`.

use tandem_api::condition::{Condition, ConditionStatus, rfc3339};

use super::status_input::StatusInput;
use super::sync_mode;
use crate::obstacle::{Obstacle, ObstacleKind};

/// Maximum length of a condition's message in bytes. The CRD rejects a status with a longer one.
const MESSAGE_MAX: usize = 4096;
/// Time for which the status shows that writes were set aside.
const SET_ASIDE_SHOWN_MS: u64 = 7 * 24 * 3_600_000;

/// Adds a condition for each kind of obstacle. A resource with obstacles is not ready, and not writable if clients
/// cannot reach a master.
pub(super) fn add_obstacles(
    input: &StatusInput<'_>,
    mut conditions: Vec<Condition>,
    previous: &[Condition],
) -> Vec<Condition> {
    let mut reported = compaction_stalls(input);
    reported.extend(differing_copies(input));
    reported.extend(writes_set_aside(input));
    reported.extend(sync_mode::obstacle(input.fleet));
    let mut obstacles: Vec<&Obstacle> = input.observed.obstacles.iter().chain(&reported).collect();
    obstacles.sort_by_key(|obstacle| (obstacle.kind, &obstacle.message));
    let condition = |kind: &str, status, reason: &str, message: String| {
        Condition {
            kind: kind.into(),
            status,
            reason: reason.into(),
            message,
            observed_generation: input.fleet.generation,
            last_transition_time: rfc3339(input.now_ms),
        }
        .keep_transition(previous)
    };
    let find = |matches: &dyn Fn(&Obstacle) -> bool| {
        let found = obstacles
            .iter()
            .copied()
            .find(|obstacle| matches(obstacle))?;
        Some((found.kind.reason()?, messages(&obstacles, found.kind)))
    };
    for stated in &mut conditions {
        let found = match stated.kind.as_str() {
            "Writable" => find(&|obstacle| obstacle.cuts_off),
            "Ready" if stated.reason == "Paused" => None,
            "Ready" if stated.status == ConditionStatus::True => find(&|_| true),
            // The obstacle may be the cause, so report both.
            "Ready" => find(&|obstacle| obstacle.kind.prevents_start())
                .map(|(reason, message)| (reason, format!("{message} {}", stated.message))),
            _ => None,
        };
        if let Some((reason, message)) = found {
            *stated = condition(&stated.kind, ConditionStatus::False, reason, message);
        }
    }
    let mut kinds: Vec<ObstacleKind> = obstacles.iter().map(|obstacle| obstacle.kind).collect();
    kinds.dedup();
    conditions.extend(kinds.into_iter().map(|kind| {
        let (name, status, reason) = kind.condition();
        condition(name, status, reason, messages(&obstacles, kind))
    }));
    for condition in &mut conditions {
        let end = condition.message.floor_char_boundary(MESSAGE_MAX);
        condition.message.truncate(end);
    }
    conditions
}

/// Describes each instance that has last reported that its compaction is stalled.
fn compaction_stalls(input: &StatusInput<'_>) -> Vec<Obstacle> {
    let instances = input.observed.instances.iter();
    let stalls = instances.filter_map(|(name, seen)| {
        let reason = seen.last_status()?.compaction_stall.as_ref()?;
        Some(Obstacle {
            kind: ObstacleKind::CompactionStalled,
            message: format!(
                "{name} cannot compact its data files: {reason}. Check its volume, and enlarge it if it is nearly full."
            ),
            cuts_off: false,
        })
    });
    stalls.collect()
}

/// Describes each instance whose audit has found a difference. The names of keys stay out of the resource.
fn differing_copies(input: &StatusInput<'_>) -> Vec<Obstacle> {
    let instances = input.observed.instances.iter();
    let found = instances.filter_map(|(name, seen)| {
        let receivers = seen.last_status()?.receivers.iter();
        let mut audits = receivers.filter_map(|it| it.audit.as_ref());
        audits.any(|it| it.differing_keys > 0).then(|| Obstacle {
            kind: ObstacleKind::CopiesDiffer,
            message: format!(
                "Keys differ between {name} and an instance that replicates from it. TANDEM STATUS on {name} names them."
            ),
            cuts_off: false,
        })
    });
    found.collect()
}

/// Describes each instance that has lately returned with writes to a moved partition.
fn writes_set_aside(input: &StatusInput<'_>) -> Vec<Obstacle> {
    let instances = input.observed.instances.iter();
    let found = instances.filter_map(|(name, seen)| {
        let status = seen.last_status()?;
        let age_ms = status.now_ms.saturating_sub(status.writes_set_aside_ms?);
        (age_ms < SET_ASIDE_SHOWN_MS).then(|| Obstacle {
            kind: ObstacleKind::WritesSetAside,
            message: format!(
                "A partition moved while {name} was stopped, and may lack its last writes. They are listed in db*/set-aside on its volume."
            ),
            cuts_off: false,
        })
    });
    found.collect()
}

/// Joins the messages of one kind, up to half the limit, which leaves room to append another message.
fn messages(obstacles: &[&Obstacle], kind: ObstacleKind) -> String {
    let mut text = String::new();
    for obstacle in obstacles.iter().filter(|obstacle| obstacle.kind == kind) {
        let message: String = obstacle.message.chars().take(MESSAGE_MAX / 4).collect();
        if text.len() + message.len() > MESSAGE_MAX / 2 {
            text.push_str(" And more.");
            break;
        }
        if !text.is_empty() {
            text.push(' ');
        }
        text.push_str(&message);
    }
    text
}
