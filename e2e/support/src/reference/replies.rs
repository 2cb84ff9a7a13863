//! Compares replies with those of Redis, and lists the deliberate differences (docs/develop/compatibility.md).

use tandem_proto::value::{Value, decode};
use tandem_proto::{CommandId, CommandSpec, command};

/// How the replies to a command are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Likeness {
    /// Byte for byte.
    Equal,
    /// The same elements in any order. Pairs stay together.
    AnyOrder,
    /// The same type and length.
    Shape,
    /// Numbers within this tolerance, because both servers read a clock.
    Within(i64),
    /// Equal in the first fifteen digits. Stored floats may diverge afterwards.
    Digits,
}

/// Tolerance for doubles, relative to the larger of the number and one: fifteen digits must match.
const APART_MAX: f64 = 1e-14;
/// 2^53, from which on a double cannot represent every integer.
const WHOLE_END: f64 = 9_007_199_254_740_992.0;
/// Expiry times beyond this Unix second are clamped to the largest that fits into 48 bits of milliseconds.
const END_SECONDS: i64 = 279_000_000_000;

/// Tolerance for two rounded clock readings in seconds.
const SECOND: i64 = 1;
/// Tolerance for two clock readings in milliseconds.
const MILLISECONDS: i64 = 500;

/// Where Tandem differs on purpose.
const DIFFERENCES: &[(CommandId, Likeness, &str)] = &[
    (
        CommandId::HGetAll,
        Likeness::AnyOrder,
        "Redis sorts fields by their expiry; other tests compare the order",
    ),
    (CommandId::HKeys, Likeness::AnyOrder, "as HGETALL"),
    (CommandId::HVals, Likeness::AnyOrder, "as HGETALL"),
    (CommandId::HScan, Likeness::AnyOrder, "as HGETALL"),
    (
        CommandId::SMembers,
        Likeness::AnyOrder,
        "by a fixed hash, except for a few integers",
    ),
    (CommandId::SInter, Likeness::AnyOrder, "as SMEMBERS"),
    (CommandId::SUnion, Likeness::AnyOrder, "as SMEMBERS"),
    (CommandId::SDiff, Likeness::AnyOrder, "as SMEMBERS"),
    (CommandId::SScan, Likeness::AnyOrder, "as SMEMBERS"),
    (
        CommandId::Sort,
        Likeness::AnyOrder,
        "Redis compares up to a zero byte; the cases have the order",
    ),
    (CommandId::SPop, Likeness::Shape, "chosen by lot"),
    (CommandId::SRandMember, Likeness::Shape, "chosen by lot"),
    (
        CommandId::ZScan,
        Likeness::AnyOrder,
        "by score only if the content is small, whatever its history",
    ),
    (CommandId::ZRandMember, Likeness::Shape, "chosen by lot"),
    (CommandId::Keys, Likeness::AnyOrder, "by a fixed hash"),
    (CommandId::Scan, Likeness::AnyOrder, "as KEYS"),
    (CommandId::HRandField, Likeness::Shape, "chosen by lot"),
    (CommandId::RandomKey, Likeness::Shape, "chosen by lot"),
    (
        CommandId::Object,
        Likeness::Shape,
        "encodings are told by the content, not by its history",
    ),
    (
        CommandId::Ttl,
        Likeness::Within(SECOND),
        "seconds, rounded, of two clock readings",
    ),
    (CommandId::ExpireTime, Likeness::Within(SECOND), "as TTL"),
    (
        CommandId::PTtl,
        Likeness::Within(MILLISECONDS),
        "milliseconds between two clock readings",
    ),
    (
        CommandId::PExpireTime,
        Likeness::Within(MILLISECONDS),
        "as PTTL",
    ),
    (
        CommandId::IncrByFloat,
        Likeness::Digits,
        "sums are doubles here, long doubles in Redis",
    ),
    (CommandId::HIncrByFloat, Likeness::Digits, "as INCRBYFLOAT"),
    (
        CommandId::GeoPos,
        Likeness::Digits,
        "Redis writes small numbers with an exponent",
    ),
];

fn likeness(spec: &CommandSpec) -> Likeness {
    let differs = DIFFERENCES.iter().find(|(id, _, _)| *id == spec.id);
    differs.map_or(Likeness::Equal, |(_, likeness, _)| *likeness)
}

/// Whether the command's key may differ from now on, because members were chosen at random or a number exceeded the
/// precision of a double.
pub fn is_inexact(args: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    use CommandId::{Decr, DecrBy, HIncrBy, HIncrByFloat, Incr, IncrBy, IncrByFloat, SPop};
    let id = lookup_name(&args[0]).id;
    if id == SPop {
        return ours.as_error().is_none();
    }
    if !matches!(
        id,
        Incr | Decr | IncrBy | DecrBy | HIncrBy | IncrByFloat | HIncrByFloat
    ) {
        return false;
    }
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<f64>().ok();
    let is_large = |text: &[u8]| number(text).is_some_and(|n| n.abs() >= WHOLE_END);
    let sum = match ours {
        Value::Integer(sum) => &sum.to_string().into_bytes(),
        Value::Bulk(sum) => sum,
        _ => return false,
    };
    ours != theirs || is_large(sum) || args[1..].iter().any(|arg| is_large(arg))
}

/// Whether Tandem deliberately treats a line otherwise than Redis does, so that it must not be compared.
pub fn is_disputed(args: &[Vec<u8>]) -> bool {
    let has = |word: &str| args[1..].iter().any(|arg| arg == word.as_bytes());
    let is_odd_cursor = |arg: &Vec<u8>| matches!(arg.first(), None | Some(b'-'));
    let has_mode = has("NX") || has("XX");
    match lookup_name(&args[0]).id {
        // These forms are accepted, as in Valkey.
        CommandId::BitCount => args.len() == 3,
        CommandId::HSetEx => has_mode,
        CommandId::Scan => args.get(1).is_some_and(is_odd_cursor),
        CommandId::HScan | CommandId::SScan | CommandId::ZScan => {
            args.get(2).is_some_and(is_odd_cursor)
        }
        // Redis checks a name only up to a zero byte.
        CommandId::Client => args.iter().any(|arg| arg.contains(&0)),
        // Redis lets one condition replace the other.
        CommandId::Set => has_mode && args.iter().any(|arg| arg.starts_with(b"IF")),
        // Redis cannot negate this number.
        CommandId::LRem | CommandId::LSet => has("-9223372036854775808"),
        _ => false,
    }
}

/// Returns the specification of a known command.
pub fn lookup_name(name: &[u8]) -> &'static CommandSpec {
    command::lookup(name).expect("a command of the table")
}

/// Decodes a whole reply.
pub fn whole(reply: &[u8]) -> Value {
    decode(reply).expect("a reply").expect("a whole reply").0
}

/// Whether two encoded replies to a command are alike.
pub fn agree_encoded(args: &[Vec<u8>], ours: &[u8], theirs: &[u8]) -> bool {
    let (our_value, their_value) = (whole(ours), whole(theirs));
    // Equal values with different encodings are two forms of null or of a double, which counts as a difference.
    let is_exact = likeness(lookup_name(&args[0])) != Likeness::Digits;
    let is_other_form = is_exact && our_value == their_value;
    ours == theirs || (!is_other_form && agree(args, &our_value, &their_value))
}

/// Whether two replies to a command are alike.
pub fn agree(args: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    if ours == theirs {
        return true;
    }
    let spec = lookup_name(&args[0]);
    if ours.as_error().is_some() || theirs.as_error().is_some() {
        use CommandId::{Copy, HGetEx, HPExpireAt, HSetEx, IncrEx, PfMerge, Sort};
        return match (ours.as_error(), theirs.as_error()) {
            // A line with two errors may be rejected for either one.
            (Some(_), Some(_)) => matches!(
                spec.id,
                Copy | HGetEx | HPExpireAt | HSetEx | IncrEx | PfMerge
            ),
            // Empty text and leading spaces count as numbers, as in Valkey.
            (None, Some(error)) => spec.id == Sort && error.contains("converted into double"),
            _ => false,
        };
    }
    // Cursors other than 0 are specific to each server.
    if spec.id == CommandId::Scan && args[1] != b"0" {
        return true;
    }
    match likeness(spec) {
        Likeness::Equal => false,
        Likeness::AnyOrder => {
            let has_no_values = spec.id == CommandId::HScan
                && args.iter().any(|it| it.eq_ignore_ascii_case(b"NOVALUES"));
            let spec = if has_no_values {
                CommandId::SScan.spec()
            } else {
                spec
            };
            sorted(ours, spec) == sorted(theirs, spec)
        }
        Likeness::Shape => shape(ours) == shape(theirs),
        Likeness::Within(most) => match (ours, theirs) {
            (Value::Integer(a), Value::Integer(b)) => {
                let cut = if most == SECOND {
                    END_SECONDS
                } else {
                    END_SECONDS * 1000
                };
                *a.min(b) >= 0 && (a.abs_diff(*b) <= most.unsigned_abs() || *a.min(b) > cut)
            }
            _ => false,
        },
        Likeness::Digits => has_same_digits(ours, theirs),
    }
}

fn has_same_digits(ours: &Value, theirs: &Value) -> bool {
    if let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs) {
        let mut pairs = ours.iter().zip(theirs);
        return ours.len() == theirs.len() && pairs.all(|(a, b)| has_same_digits(a, b));
    }
    let number = |one: &Value| one.as_str()?.parse::<f64>().ok();
    let is_near = |(a, b): (f64, f64)| (a - b).abs() <= a.abs().max(1.0) * APART_MAX;
    ours == theirs || number(ours).zip(number(theirs)).is_some_and(is_near)
}

/// Returns the elements of a reply in a canonical order.
fn sorted(value: &Value, spec: &CommandSpec) -> Vec<String> {
    use CommandId::{HGetAll, HScan, SScan, Scan, ZScan};
    let has_pairs = matches!(spec.id, HGetAll | HScan | ZScan);
    let items = |elements: &[Value]| -> Vec<String> {
        let items = elements.chunks(if has_pairs { 2 } else { 1 });
        items.map(|item| format!("{item:?}")).collect()
    };
    let mut parts = match value {
        Value::Array(parts) if matches!(spec.id, Scan | SScan | HScan | ZScan) => {
            let mut all = items(parts[1].as_elements().expect("the elements of a scan"));
            all.push(format!("cursor {:?}", parts[0]));
            all
        }
        Value::Array(elements) | Value::Set(elements) => items(elements),
        Value::Map(fields) => fields.iter().map(|pair| format!("map {pair:?}")).collect(),
        other => vec![format!("{other:?}")],
    };
    parts.sort();
    parts
}

fn shape(value: &Value) -> String {
    match value {
        Value::Array(elements) => {
            let inner: Vec<String> = elements.iter().map(shape).collect();
            format!("array {}", inner.join(" "))
        }
        Value::Set(elements) => format!("set of {}", elements.len()),
        Value::Double(_) => "double".to_owned(),
        Value::Bulk(_) => "bulk".to_owned(),
        Value::Integer(_) => "integer".to_owned(),
        other => format!("{other:?}"),
    }
}
