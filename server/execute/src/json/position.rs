//! Positions of the elements of an array. As in a list (merge-model.md, rule 16), a position is a path of steps that
//! needs no other element, and the insertions of one writer stay together. These positions also sort as bytes.
//!
//! The number of the first step tells where an element came from:
//!
//! ```text
//!  inserted at the front ◀─ -1 │ 0, 1, 2 ... written with the array │ 2^24 ─▶ appended
//! ```

use crate::sortable;
use tandem_merge::Stamp;

/// Number of the first element that is appended.
pub(super) const APPENDED_MIN: i64 = 1 << 24;
/// Most steps that keep the insertions of one writer together. Further steps are chosen to stay few.
const GROUPING_STEPS_MAX: usize = 3;
/// Bound of the numbers of those further steps, in both directions.
const SPREAD: i64 = 1 << 61;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    number: i64,
    writer: i64,
    /// Orders the steps of one writer, and keeps it from using the position of a removed element again.
    time: i64,
}

fn decode(mut position: &[u8]) -> Vec<Step> {
    let mut take = || sortable::take(&mut position);
    std::iter::from_fn(|| {
        Some(Step {
            number: take()?,
            writer: take()?,
            time: take()?,
        })
    })
    .collect()
}

fn encode(path: &[Step]) -> Vec<u8> {
    let mut out = Vec::new();
    for number in path
        .iter()
        .flat_map(|step| [step.number, step.writer, step.time])
    {
        sortable::put(number, &mut out);
    }
    out
}

/// Returns the number of the first step of a position.
pub(super) fn number(mut position: &[u8]) -> i64 {
    sortable::take(&mut position).unwrap_or(0)
}

/// Returns the position of an element that is written with its array. It is the same on all masters, and the least
/// with this number.
pub(super) fn written(number: i64) -> Vec<u8> {
    encode(&[Step {
        number,
        writer: 0,
        time: 0,
    }])
}

/// Returns a position between two neighbours, where an empty one is an end of the array.
pub(super) fn between(left: &[u8], right: &[u8], writer: u32, now: Stamp) -> Vec<u8> {
    let writer = i64::from(writer);
    let time = now.cast_signed();
    let at = |number| Step {
        number,
        writer,
        time,
    };
    let after = |step: Step| {
        if step.writer == writer {
            Step {
                time: time.max(step.time.saturating_add(1)),
                ..step
            }
        } else {
            at(step.number.saturating_add(1))
        }
    };
    let left = decode(left);
    let right = decode(right);
    if right.is_empty() {
        let last = left.first().filter(|step| step.number >= APPENDED_MIN);
        return encode(&[last.map_or(at(APPENDED_MIN), |step| after(*step))]);
    }
    let beside = (0..left.len()).map(|depth| [&left[..depth], &[after(left[depth])]].concat());
    // A first step among the written elements could be hidden with them.
    let is_outside = |path: &[Step]| path.len() > 1 || !(0..APPENDED_MIN).contains(&path[0].number);
    let mut beside = beside.filter(|path| *path < right && is_outside(path));
    let path = beside.next().unwrap_or_else(|| {
        let next = right.strip_prefix(&left[..]).and_then(<[Step]>::first);
        [
            &left[..],
            &[at(next
                .map_or(0, |step| step.number.min(0))
                .saturating_sub(1))],
        ]
        .concat()
    });
    if path.len() <= GROUPING_STEPS_MAX {
        return encode(&path);
    }
    encode(&in_gap(&left, &right, at(0)).unwrap_or(path))
}

/// Returns the shortest path whose last number lies strictly between those of the neighbours.
fn in_gap(left: &[Step], right: &[Step], step: Step) -> Option<Vec<Step>> {
    let left_time = left.last()?.time;
    let right_time = right.last()?.time;
    let time = step.time.max(left_time.max(right_time).saturating_add(1));
    (GROUPING_STEPS_MAX..=left.len()).find_map(|depth| {
        let shared = &left[..depth];
        let low = left.get(depth).map_or(-SPREAD, |step| step.number);
        let next = right.strip_prefix(shared).and_then(<[Step]>::first);
        let high = next.map_or(SPREAD, |step| step.number);
        let gap = high.checked_sub(low).filter(|gap| *gap > 1)?;
        // A wide gap leaves room for insertions on alternating sides, as in the middle of an array. If they come
        // otherwise, it shrinks fast, and then leaves room for a series in one direction. The rest is halved.
        let number = match (gap.ilog2(), left_time < right_time) {
            (48.., true) | (34..48, false) => low + gap / 1024,
            (34.., _) => high - gap / 1024,
            _ => low + gap / 2,
        };
        Some(
            [
                shared,
                &[Step {
                    number,
                    time,
                    ..step
                }],
            ]
            .concat(),
        )
    })
}
