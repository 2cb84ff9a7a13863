//! INCREX: an increment within bounds, with an expiry.

use super::counter::{answer_integer, exact};
use super::string_at;
use crate::argument::{float, integer, is};
use crate::expiry::{Present, TimeForm, expire_at, time_form};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind, Number};
use tandem_proto::{Protocol, Reply, number};

/// The options of INCREX, with their unparsed arguments.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "one flag for each keyword")]
struct Options<'a> {
    /// BYINT or BYFLOAT
    increment: Option<&'a [u8]>,
    is_float: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    time: Option<(TimeForm, &'a [u8])>,
    persists: bool,
    /// ENX: an existing expiry stays.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(words: &[&'a [u8]]) -> Result<Self, Refusal> {
        let (mut parsed, mut words) = (Self::default(), words.iter().copied());
        while let Some(word) = words.next() {
            let mut argument = || words.next().ok_or(Refusal::Syntax);
            let raise = |flag: &mut bool| std::mem::replace(flag, true);
            let is_repeated = if is(word, "byint") || is(word, "byfloat") {
                parsed.is_float = is(word, "byfloat");
                parsed.increment.replace(argument()?).is_some()
            } else if is(word, "lbound") {
                parsed.lower.replace(argument()?).is_some()
            } else if is(word, "ubound") {
                parsed.upper.replace(argument()?).is_some()
            } else if is(word, "saturate") {
                raise(&mut parsed.saturates)
            } else if is(word, "persist") {
                raise(&mut parsed.persists)
            } else if is(word, "enx") {
                raise(&mut parsed.keeps_expiry)
            } else {
                let form = time_form(word).ok_or(Refusal::Syntax)?;
                parsed.time.replace((form, argument()?)).is_some()
            };
            if is_repeated || parsed.persists && (parsed.keeps_expiry || parsed.time.is_some()) {
                return Err(Refusal::Syntax);
            }
        }
        if parsed.keeps_expiry && parsed.time.is_none() {
            return Err(Refusal::Message("ENX flag requires an expiration"));
        }
        Ok(parsed)
    }

    /// Parses the argument that error messages call `name`, as a number of the increment's type.
    fn number(&self, name: &'static str, text: &[u8]) -> Result<Number, Refusal> {
        if self.is_float {
            let value = float(text).map_err(|_| Refusal::For(name, "is not a valid float"))?;
            Ok(exact(text, value, None))
        } else {
            let invalid = Refusal::For(name, "is not an integer or out of range");
            integer(text).map(Number::Int).map_err(|_| invalid)
        }
    }

    /// Returns the inclusive bounds, which default to the limits of the type.
    fn bounds(&self) -> Result<[Number; 2], Refusal> {
        let [min, max] = if self.is_float {
            [f64::MIN, f64::MAX].map(Number::Float)
        } else {
            [i64::MIN, i64::MAX].map(Number::Int)
        };
        let lower = self
            .lower
            .map_or(Ok(min), |text| self.number("LBOUND", text))?;
        let upper = self
            .upper
            .map_or(Ok(max), |text| self.number("UBOUND", text))?;
        if is_below(upper, lower) {
            return Err(Refusal::Message("LBOUND can't be greater than UBOUND"));
        }
        Ok([lower, upper])
    }

    /// Returns the stored number and the increment in the form in which it is added.
    fn operands(&self, stored: Option<&[u8]>, delta: Number) -> Result<[Number; 2], Refusal> {
        let text = stored.unwrap_or(b"0");
        if !self.is_float {
            return Ok([Number::Int(integer(text)?), delta]);
        }
        let value = float(text)?;
        if value.is_infinite() {
            return Err(Refusal::Message("value cannot be Infinity"));
        }
        let delta = exact(self.increment.unwrap_or_default(), delta.as_float(), stored);
        let old = number::parse_i64(text).map_or(Number::Float(value), Number::Int);
        Ok([old, delta])
    }

    /// Returns the increment that leads from `old` to `new`, or `None` if the type cannot hold it.
    fn distance(&self, old: Number, new: Number) -> Option<Number> {
        let whole = match (old, new) {
            (Number::Int(old), Number::Int(new)) => new.checked_sub(old).map(Number::Int),
            _ => None,
        };
        if whole.is_some() || !self.is_float {
            return whole;
        }
        new.checked_add(Number::Float(-old.as_float()))
    }

    fn answer(&self, value: Number, applied: Number, reply: &mut Reply<'_>) {
        reply.array(2);
        for number in [value, applied] {
            match reply.protocol() {
                _ if !self.is_float => answer_integer(number, reply),
                Protocol::Resp2 => reply.bulk(&number.to_text()),
                Protocol::Resp3 => reply.double(number.as_float()),
            }
        }
    }
}

fn is_below(one: Number, other: Number) -> bool {
    match (one, other) {
        (Number::Int(one), Number::Int(other)) => one < other,
        _ => one.as_float() < other.as_float(),
    }
}

/// `INCREX key [BYINT n | BYFLOAT n] [SATURATE] [LBOUND n] [UBOUND n] [EX s | PX ms | EXAT s | PXAT ms | PERSIST]
/// [ENX]`; replies with the value and the increment that was applied.
pub(super) fn increx(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    present: Present,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, options) = (args[1], Options::parse(&args[2..])?);
    let delta = options.number("Increment", options.increment.unwrap_or(b"1"))?;
    if delta.as_float().is_infinite() {
        return Err(Refusal::Message("BYFLOAT increment cannot be Infinity"));
    }
    let [lower, upper] = options.bounds()?;
    let end_ms = options
        .time
        .map(|(form, text)| form.positive_moment_ms(text, present, "increx"));
    let end_ms = end_ms.transpose()?;
    let [old, delta] = options.operands(string_at(draft, key)?.as_deref(), delta)?;
    let crossed = match old.checked_add(delta) {
        Some(sum) if is_below(sum, lower) => Some(lower),
        Some(sum) => is_below(upper, sum).then_some(upper),
        None if delta.as_float() < 0.0 => Some(lower),
        None => Some(upper),
    };
    let (value, applied) = match crossed {
        None => {
            let sum = draft.add(key, Kind::String, &[], delta);
            (sum.map_err(Refusal::of_string)?, delta)
        }
        Some(bound) if options.saturates => {
            let overflow = Refusal::Message("applied increment would overflow");
            let applied = options.distance(old, bound).ok_or(overflow)?;
            // Written as a value, so that two masters that both saturate do not add up to more than the bound.
            draft.set_keeping_ttl(key, &bound.to_text());
            (bound, applied)
        }
        Some(_) => {
            options.answer(old, Number::Int(0), reply);
            return Ok(());
        }
    };
    if options.persists {
        draft.persist(key);
    } else if let Some(end_ms) = end_ms
        && !(options.keeps_expiry && draft.deadline(key).is_some())
    {
        expire_at(key, end_ms, draft);
    }
    options.answer(value, applied, reply);
    Ok(())
}
