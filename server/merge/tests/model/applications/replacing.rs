//! Applications that replace and remove their key. The later command wins whole, parts merge, a change stays with its
//! value, and the journal has the losers.

use super::masters::{Application, KEY, Reading, Request};
use tandem_merge::stamp::{deadline_of_ms, ms_of};
use tandem_merge::{Kind, NEVER, Patch, Side};

fn replacements<'r>(reading: &'r Reading<'_>) -> impl DoubleEndedIterator<Item = &'r &'r Request> {
    let all = reading.requests.iter();
    all.filter(|it| matches!(it.name, "SET" | "DEL"))
}

/// Fails if a replacement has lost without a trace: no request has observed it, and the journal lacks it.
fn check_journal(reading: &Reading<'_>) -> Result<(), String> {
    let Some(winner) = replacements(reading).next_back() else {
        return Ok(());
    };
    let is_lost = |one: &&&Request| {
        one.number != winner.number
            && (one.name == "SET" || winner.name == "SET")
            && !reading.requests.iter().any(|it| it.has_observed(one))
    };
    let mut lost = replacements(reading).filter(is_lost);
    match lost.find(|it| reading.is_final && !reading.is_in_journal(it)) {
        Some(request) => Err(format!("the journal lacks #{}", request.number)),
        None => Ok(()),
    }
}

fn expect<T: PartialEq + std::fmt::Debug>(found: &T, wanted: &T) -> Result<(), String> {
    if found == wanted {
        return Ok(());
    }
    Err(format!("it has {found:?} instead of {wanted:?}"))
}

/// Caches values for various times, and invalidates them.
pub(super) const CACHE: Application = Application {
    name: "cache",
    is_long_lived: false,
    request: |draft, number, random| {
        let ttl_ms = random.pick(&[0, 0, 20, 100, 5_000, u64::MAX]);
        let deadline = match ttl_ms {
            0 => {
                draft.delete(KEY);
                return "DEL";
            }
            u64::MAX => NEVER,
            _ => deadline_of_ms(ms_of(draft.now()) + ttl_ms),
        };
        draft.set(KEY, &[number as u8], deadline);
        "SET"
    },
    judge: |reading| {
        let last = reading.requests.last();
        let lasting = last.filter(|it| it.deadline_ms().is_none_or(|end| end >= reading.now_ms));
        expect(&reading.shown, &lasting.and_then(|it| it.shown.as_ref()))?;
        check_journal(reading)
    },
};

/// Replaces a list as a whole, and pushes jobs to it.
pub(super) const MENU: Application = Application {
    name: "menu",
    is_long_lived: false,
    request: |draft, number, random| {
        let (name, count) = random.pick(&[("SET", 3), ("SET", 3), ("DEL", 0), ("RPUSH", 1)]);
        let is_renamed = name == "SET" && random.chance(0.5);
        if name != "RPUSH" && !is_renamed {
            draft.delete(KEY);
        }
        for _ in 0..count {
            let key = if is_renamed { b"new" } else { KEY };
            draft.push(key, Side::Right, &[number as u8]);
        }
        if is_renamed {
            draft.rename(b"new", KEY);
        }
        name
    },
    judge: |reading| {
        let is_unseen = |job: &&&Request| {
            job.name == "RPUSH" && !replacements(reading).any(|it| it.has_observed(job))
        };
        let jobs = reading.requests.iter().filter(is_unseen);
        let menu = replacements(reading).next_back();
        let menu = menu.filter(|it| it.name == "SET").into_iter();
        let all = jobs.chain(menu.flat_map(|it| [it; 3]));
        let mut wanted: Vec<u8> = all.map(|it| it.number as u8).collect();
        let values = reading.shown.iter().flat_map(|it| it.elements.values());
        let mut found: Vec<u8> = values.flatten().copied().collect();
        wanted.sort_unstable();
        found.sort_unstable();
        expect(&found, &wanted)?;
        check_journal(reading)
    },
};

/// Sets bits in a string whose first byte tells which `SET` has written it.
pub(super) const BITMAP: Application = Application {
    name: "bitmap",
    is_long_lived: false,
    request: |draft, number, random| {
        if draft.kind(KEY) == Some(Kind::String) && random.chance(0.7) {
            let bit = Patch::Bits {
                offset: 8 + number,
                count: 1,
                bits: 1,
            };
            draft.patch(KEY, bit).unwrap();
            "SETBIT"
        } else if random.chance(0.7) {
            let mut value = vec![0; random.pick(&[16, 200])];
            value[0] = number as u8;
            draft.set(KEY, &value, NEVER);
            "SET"
        } else {
            draft.delete(KEY);
            "DEL"
        }
    },
    judge: |reading| {
        let value_of = |it: &Request| Some(it.shown.as_ref()?.elements[&[][..]].clone());
        let mut wanted = replacements(reading)
            .next_back()
            .and_then(|it| value_of(it));
        for change in reading.requests.iter().filter(|it| it.name == "SETBIT") {
            let base = value_of(change).unwrap()[0];
            if let Some(wanted) = wanted.as_mut().filter(|it| it[0] == base) {
                wanted[1 + change.number / 8] |= 0x80 >> (change.number % 8);
            }
        }
        let found = reading.shown.map(|it| it.elements[&[][..]].clone());
        expect(&found, &wanted)?;
        check_journal(reading)
    },
};
