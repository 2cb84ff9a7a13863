//! Applications whose keys expire. What has expired stays expired, and what was renewed in time stays.

use super::masters::{Application, KEY, Reading, Request};
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_merge::{Draft, Kind, Number};
use tandem_model::Shown;

const TTL_MS: u64 = 100;

fn renew(draft: &mut Draft<'_>) {
    draft.expire(KEY, deadline_of_ms(ms_of(draft.now()) + TTL_MS));
}

/// Returns the requests since the last moment at which the key had expired for all who wrote to it.
fn unexpired<'r>(reading: &'r Reading<'_>) -> impl Iterator<Item = &'r &'r Request> {
    let mut since_ms = reading.now_ms;
    while let Some(earlier) = (reading.requests.iter())
        .find(|it| it.time_ms < since_ms && it.deadline_ms() >= Some(since_ms))
    {
        since_ms = earlier.time_ms;
    }
    let all = reading.requests.iter();
    all.filter(move |it| it.time_ms >= since_ms)
}

fn lasts(request: &Request, reading: &Reading<'_>) -> bool {
    request.deadline_ms() >= Some(reading.now_ms)
}

fn check_ttl(reading: &Reading<'_>) -> Result<(), String> {
    match reading.shown.map(|it| it.deadline.map(ms_of)) {
        Some(None) => Err("the key has lost its TTL".to_owned()),
        Some(Some(end)) if end > reading.now_ms + TTL_MS => Err(format!("it lasts until {end}")),
        _ => Ok(()),
    }
}

/// Counts requests in a key that expires with its window.
pub(super) const RATE_LIMITER: Application = Application {
    name: "rate limiter",
    is_long_lived: false,
    request: |draft, _, _| {
        let is_new = draft.kind(KEY).is_none();
        draft.add(KEY, Kind::String, &[], Number::Int(1)).unwrap();
        if is_new {
            renew(draft);
        }
        "INCR"
    },
    judge: |reading| {
        let text = reading.shown.map(|it| &it.elements[&[][..]]);
        let count = text.map_or(0, |it| str::from_utf8(it).unwrap().parse().unwrap());
        let least = reading.requests.iter().filter(|it| lasts(it, reading));
        let allowed = least.count()..=unexpired(reading).count();
        if !allowed.contains(&count) {
            return Err(format!("it counts {count} instead of {allowed:?}"));
        }
        check_ttl(reading)
    },
};

/// Returns a request that has added a field, and those that have renewed the field in time.
fn renewals<'r>(added: &'r Request, reading: &Reading<'r>) -> Vec<&'r Request> {
    let mut chain = vec![added];
    for next in reading.requests.iter().filter(|it| it.name == "EXPIRE") {
        let is_in_time =
            |it: &&Request| next.has_observed(it) && it.deadline_ms() >= Some(next.time_ms);
        let has_field = |it: &Shown| it.elements.contains_key(&[added.number as u8][..]);
        if chain.iter().any(is_in_time) && next.shown.as_ref().is_some_and(has_field) {
            chain.push(next);
        }
    }
    chain
}

/// Adds fields to a session, and slides its TTL.
pub(super) const SESSIONS: Application = Application {
    name: "sessions",
    is_long_lived: false,
    request: |draft, number, random| {
        let is_new = draft.kind(KEY).is_none();
        if !is_new && random.chance(0.5) {
            renew(draft);
            return "EXPIRE";
        }
        draft.put(KEY, Kind::Hash, &[number as u8], b"");
        if is_new {
            renew(draft);
        }
        "HSET"
    },
    judge: |reading| {
        let has = |field: &[u8]| {
            reading
                .shown
                .is_some_and(|it| it.elements.contains_key(field))
        };
        for field in reading.shown.iter().flat_map(|it| it.elements.keys()) {
            if !unexpired(reading).any(|it| [it.number as u8] == **field) {
                return Err(format!("the field {field:?} has returned"));
            }
        }
        for added in reading.requests.iter().filter(|it| it.name == "HSET") {
            // A master can have a removal before the record that undoes it.
            let is_renewed =
                reading.is_final && renewals(added, reading).iter().any(|it| lasts(it, reading));
            if (is_renewed || lasts(added, reading)) && !has(&[added.number as u8]) {
                return Err(format!("the field of #{} is lost", added.number));
            }
        }
        check_ttl(reading)
    },
};
