//! An application that counts and drains for a long time, on masters that restart often.

use super::masters::{Application, KEY, Reading, Request};
use tandem_merge::{Kind, Number};

/// Checks that the count has each increment once, unless a drain has observed it.
fn judge(reading: &Reading<'_>) -> Result<(), String> {
    let named = |name| reading.requests.iter().filter(move |it| it.name == name);
    let is_left = |one: &&&Request| !named("drain").any(|it| it.has_observed(one));
    let wanted = named("increment").filter(is_left).count();
    let text = reading.shown.and_then(|it| it.elements.values().next());
    let count = text.map_or(0, |it| str::from_utf8(it).unwrap().parse().unwrap());
    if count == wanted {
        return Ok(());
    }
    Err(format!("it counts {count} instead of {wanted}"))
}

pub(super) const METER: Application = Application {
    name: "meter",
    is_long_lived: true,
    request: |draft, _, random| {
        if random.chance(0.02) {
            draft.delete(KEY);
            return "drain";
        }
        draft.add(KEY, Kind::String, &[], Number::Int(1)).unwrap();
        "increment"
    },
    judge,
};

pub(super) const METER_IN_A_HASH: Application = Application {
    name: "meter in a hash",
    request: |draft, _, random| {
        if random.chance(0.02) {
            draft.remove(KEY, Kind::Hash, b"f");
            return "drain";
        }
        draft.add(KEY, Kind::Hash, b"f", Number::Int(1)).unwrap();
        "increment"
    },
    ..METER
};
