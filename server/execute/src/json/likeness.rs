//! Decides whether two servers hold the same document, although they order its members and print its floats differently.

use super::float;
use super::precision::{PRECISIONS, Precision};
use super::scan::{Child, children, join};
use super::text::canonical;

/// Redis rounds up to four times while it reads a float, and each time can move it to a neighbouring one.
const STEPS_MAX: u64 = 4;
/// A float with this many characters is unlikely to fit a narrower type by chance.
const WIDENED_BYTES_MIN: usize = 10;

/// Returns a form of a JSON text that does not depend on the order of members, or on how a server spells strings and
/// floats. Returns `None` if the text is no valid document.
pub fn normalized_json(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    write_sorted(&canonical(text, None).ok()?.bytes, &mut out);
    Some(out)
}

fn write_sorted(text: &[u8], out: &mut Vec<u8>) {
    match text.first() {
        Some(b'[') => join(*b"[]", children(text), out, write_sorted),
        Some(b'{') => {
            let mut members: Vec<_> = children(text).collect();
            members.sort_unstable();
            join(*b"{}", members, out, write_sorted);
        }
        _ => out.extend_from_slice(text),
    }
}

/// Whether two JSON texts differ at most in the order of members, and in the ways in which Redis changes a float: it
/// misreads the last digit, and shortens the numbers of an array that fits a narrower type.
pub fn is_same_json(one: &[u8], other: &[u8]) -> bool {
    let both = normalized_json(one).zip(normalized_json(other));
    both.is_some_and(|(one, other)| is_same(&one, &other))
}

fn is_same(one: &[u8], other: &[u8]) -> bool {
    match (one.first(), other.first()) {
        _ if one == other => true,
        (Some(b'{'), Some(b'{')) => all_pairs(one, other, is_same),
        (Some(b'['), Some(b'[')) => {
            all_pairs(one, other, is_same_element)
                || is_packed_as(one, other)
                || is_packed_as(other, one)
        }
        _ => floats(one, other).is_some_and(|(one, other)| is_near(one, other)),
    }
}

/// Whether two objects or arrays have the same names or length, and `accepts` each pair of their values.
fn all_pairs(one: &[u8], other: &[u8], accepts: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    let mut others = children(other);
    let has_partner = |(name, text): Child<'_>| {
        others
            .next()
            .is_some_and(|partner| partner.0 == name && accepts(text, partner.1))
    };
    children(one).all(has_partner) && others.next().is_none()
}

fn is_same_element(one: &[u8], other: &[u8]) -> bool {
    is_same(one, other) || is_widened(one, other) || is_widened(other, one)
}

/// Whether `long` is `short` with all the digits that it had in a packed array. Redis shows them once the array has got
/// an element that needs a wider type.
fn is_widened(long: &[u8], short: &[u8]) -> bool {
    let Some((wide, narrow)) = floats(long, short).filter(|_| long.len() >= WIDENED_BYTES_MIN)
    else {
        return false;
    };
    PRECISIONS.into_iter().any(|(_, precision)| {
        let exact = precision.round(wide);
        let is_exact = is_near(exact, wide) || is_shown_as(Precision::Fp32, exact, wide);
        is_exact && is_shown_as(precision, exact, narrow)
    })
}

/// Whether Redis prints the array `exact` as `shown`.
fn is_packed_as(exact: &[u8], shown: &[u8]) -> bool {
    let holds_all = |precision: &Precision| {
        children(exact)
            .all(|(_, text)| float::read(text).is_some_and(|number| precision.holds(number)))
    };
    let narrowest = PRECISIONS
        .into_iter()
        .map(|(_, precision)| precision)
        .find(holds_all);
    narrowest.is_some_and(|precision| {
        all_pairs(exact, shown, |exact, shown| {
            floats(exact, shown).is_some_and(|(exact, shown)| is_shown_as(precision, exact, shown))
        })
    })
}

fn is_shown_as(precision: Precision, exact: f64, shown: f64) -> bool {
    if precision.round(shown).to_bits() != exact.to_bits() || exact.is_infinite() {
        return false;
    }
    let mut text = Vec::new();
    precision.write(exact, &mut text);
    float::read(&text).is_some_and(|printed| is_near(printed, shown))
}

fn floats(one: &[u8], other: &[u8]) -> Option<(f64, f64)> {
    float::read(one).zip(float::read(other))
}

fn is_near(one: f64, other: f64) -> bool {
    one.to_bits().abs_diff(other.to_bits()) <= STEPS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pairs: &[(&str, &str)], expected: bool) {
        for (one, other) in pairs {
            assert_eq!(
                is_same_json(one.as_bytes(), other.as_bytes()),
                expected,
                "{one} {other}"
            );
            assert_eq!(
                is_same_json(other.as_bytes(), one.as_bytes()),
                expected,
                "{other} {one}"
            );
        }
    }

    #[test]
    fn floats_that_redis_has_rounded_are_the_same() {
        let pairs = [
            (r#"{"a":1e2,"b":"\u00e9"}"#, r#"{"b":"é", "a":100.0}"#),
            (
                r#"{"a":[0.9153373983569387]}"#,
                r#"{"a":[0.9153373983569388]}"#,
            ),
            ("[0.10000000149011612,0.5]", "[0.1,0.5]"),
            ("[300.25,1.5]", "[300.3,1.5]"),
            ("[0.0999755859375,0.7]", "[0.1,0.7]"),
            ("[0.099975586]", "[0.1]"),
        ];
        check(&pairs, true);
    }

    #[test]
    fn any_other_change_is_a_difference() {
        let pairs = [
            ("0.91533739835693", "0.91533739835694"),
            ("9007199254740992", "9007199254740993"),
            (r#""0.9153373983569387""#, r#""0.9153373983569388""#),
            ("0.10000000149011612", "0.1"),
            ("[0.100000001]", "[0.1]"),
            ("[300.25,19.99]", "[300.3,19.99]"),
            ("[32.25]", "[32.3]"),
            ("[1e300]", "[1.23456789e300]"),
            ("[1]", "[1.0]"),
            ("[0.5]", "[-0.5]"),
            ("[0.5]", "[0.5,0.5]"),
            ("[]", "{}"),
            (r#"{"a":1}"#, r#"{"b":1}"#),
        ];
        check(&pairs, false);
    }
}
