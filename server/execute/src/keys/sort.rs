//! SORT: orders the elements of a list, set or sorted set, by their own values or by those of other keys.
//!
//! `BY weight_*` and `GET object_*->name` derive key names from the elements. The server must lock those keys too, and
//! gets them from [`keys_by_content`].

use crate::argument::{integer, is};
use crate::env::Style;
use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use tandem_merge::record::ELEMENT_BYTES_MIN;
use tandem_merge::{Draft, Kind, Side};
use tandem_proto::{CommandId, CommandSpec, Reply, number};

type Element = Vec<u8>;

/// Most keys that are locked one by one. More would need all stripes anyway.
const LOCKED_KEYS_MAX: usize = 1024;

/// A BY or GET pattern.
#[derive(Debug, Clone, Copy)]
enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// A pattern without `*`, which matches nothing.
    Nothing,
    /// A string, or the field of a hash.
    Key {
        prefix: &'a [u8],
        suffix: &'a [u8],
        field: Option<&'a [u8]>,
    },
}

impl<'a> Pattern<'a> {
    /// `lookupKeyByPattern` in Redis' `sort.c`.
    fn parse(text: &'a [u8]) -> Self {
        if text == b"#" {
            return Self::Element;
        }
        let Some(star) = text.iter().position(|byte| *byte == b'*') else {
            return Self::Nothing;
        };
        let (prefix, rest) = (&text[..star], &text[star + 1..]);
        let arrow = rest.windows(2).position(|two| two == b"->");
        let (suffix, field) = match arrow {
            Some(arrow) if arrow + 2 < rest.len() => (&rest[..arrow], Some(&rest[arrow + 2..])),
            _ => (rest, None),
        };
        Self::Key {
            prefix,
            suffix,
            field,
        }
    }

    fn key(self, element: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Key { prefix, suffix, .. } => Some([prefix, element, suffix].concat()),
            Self::Element | Self::Nothing => None,
        }
    }

    fn value<'v>(self, element: &'v [u8], draft: &'v Draft<'_>) -> Option<Cow<'v, [u8]>> {
        let key = match self {
            Self::Element => return Some(Cow::Borrowed(element)),
            _ => self.key(element)?,
        };
        match self {
            Self::Key {
                field: Some(field), ..
            } => draft.element(&key, Kind::Hash, field),
            _ => draft.string(&key),
        }
    }
}

/// Arguments of SORT.
#[derive(Debug, Default)]
struct SortRequest<'a> {
    by: Option<&'a [u8]>,
    gets: Vec<Pattern<'a>>,
    /// Offset and count of LIMIT.
    skipped: usize,
    taken: Option<usize>,
    descends: bool,
    is_alpha: bool,
    target: Option<&'a [u8]>,
}

impl<'a> SortRequest<'a> {
    fn parse(id: CommandId, args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut request = Self::default();
        let mut rest = &args[2..];
        while let [option, tail @ ..] = rest {
            rest = match tail {
                _ if is(option, "asc") || is(option, "desc") => {
                    request.descends = is(option, "desc");
                    tail
                }
                _ if is(option, "alpha") => {
                    request.is_alpha = true;
                    tail
                }
                [skipped, taken, tail @ ..] if is(option, "limit") => {
                    request.skipped = integer(skipped)?.max(0) as usize;
                    request.taken = usize::try_from(integer(taken)?).ok();
                    tail
                }
                [target, tail @ ..] if is(option, "store") && id == CommandId::Sort => {
                    request.target = Some(target);
                    tail
                }
                [by, tail @ ..] if is(option, "by") => {
                    if !request.has_constant_weight() {
                        request.by = Some(by);
                    }
                    tail
                }
                [get, tail @ ..] if is(option, "get") => {
                    request.gets.push(Pattern::parse(get));
                    tail
                }
                _ => return Err(Refusal::Syntax),
            };
        }
        Ok(request)
    }

    /// Whether sorting is skipped. As in Redis, a set is always sorted for a script or a target.
    fn is_unsorted(&self, kind: Kind, style: Style) -> bool {
        self.has_constant_weight()
            && !(kind == Kind::Set && (style.is_script || self.target.is_some()))
    }

    fn has_constant_weight(&self) -> bool {
        self.by.is_some_and(|by| !by.contains(&b'*'))
    }

    /// Returns the indexes that LIMIT chooses out of `count`.
    fn limit(&self, count: usize) -> Range<usize> {
        let start = self.skipped.min(count);
        start..start + self.taken.unwrap_or(count).min(count - start)
    }

    /// Returns the elements to sort, or the final elements if sorting is skipped.
    fn elements(
        &self,
        key: &[u8],
        draft: &Draft<'_>,
        style: Style,
    ) -> Result<(Kind, Vec<Element>), Refusal> {
        let kind = draft.kind(key).unwrap_or(Kind::List);
        let ordered = match kind {
            Kind::List => draft.by_position(key),
            Kind::Set => draft.by_hash(key, kind),
            Kind::Zset => draft.by_score(key),
            _ => return Err(Refusal::WrongType),
        };
        let copy =
            |(name, value): (&[u8], &[u8])| if kind == Kind::List { value } else { name }.to_vec();
        let (count, chosen) = (ordered.len(), self.limit(ordered.len()));
        let elements = if !self.is_unsorted(kind, style) {
            ordered.range(0..count).map(copy).collect()
        } else if self.descends && kind != Kind::Set {
            ordered
                .range(count - chosen.end..count - chosen.start)
                .rev()
                .map(copy)
                .collect()
        } else {
            ordered.range(chosen).map(copy).collect()
        };
        Ok((kind, elements))
    }

    /// Returns the indexes of the elements in their order.
    fn order(&self, elements: &[Element], draft: &Draft<'_>) -> Result<Vec<usize>, Refusal> {
        let (by, is_alpha) = if self.has_constant_weight() {
            (None, true)
        } else {
            (self.by.map(Pattern::parse), self.is_alpha)
        };
        let directed = |order: Ordering| {
            if self.descends {
                order.reverse()
            } else {
                order
            }
        };
        let by = by.unwrap_or(Pattern::Element);
        let weights = elements.iter().map(|element| by.value(element, draft));
        let mut order: Vec<usize> = (0..elements.len()).collect();
        if is_alpha {
            let weights: Vec<_> = weights.collect();
            order.sort_by(|one, other| directed(weights[*one].cmp(&weights[*other])));
            return Ok(order);
        }
        let scores = weights.map(|weight| weight.map_or(Some(0.0), |text| score(&text)));
        let refusal = Refusal::Message("One or more scores can't be converted into double");
        let scores = scores.collect::<Option<Vec<f64>>>().ok_or(refusal)?;
        order.sort_unstable_by(|&one, &other| {
            let order = scores[one]
                .partial_cmp(&scores[other])
                .unwrap_or(Ordering::Equal);
            directed(order.then_with(|| elements[one].cmp(&elements[other])))
        });
        Ok(order)
    }
}

/// Parses a score like C's `strtod`: leading white space is skipped, a NUL byte ends the text, and empty text is 0.
fn score(text: &[u8]) -> Option<f64> {
    let end = text.iter().position(|byte| *byte == 0);
    let text = text[..end.unwrap_or(text.len())].trim_ascii_start();
    if text.is_empty() {
        return Some(0.0);
    }
    number::parse_f64(text)
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE key]`
pub(crate) fn sort(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    style: Style,
    reply: &mut Reply<'_>,
) -> Done {
    let request = SortRequest::parse(id, args)?;
    let (kind, elements) = request.elements(args[1], draft, style)?;
    let chosen = if request.is_unsorted(kind, style) {
        (0..elements.len()).collect()
    } else {
        request.order(&elements, draft)?[request.limit(elements.len())].to_vec()
    };
    let gets = match &*request.gets {
        [] => &[Pattern::Element],
        gets => gets,
    };
    let values = chosen
        .iter()
        .flat_map(|at| gets.iter().map(|get| get.value(&elements[*at], draft)));
    let Some(target) = request.target else {
        reply.array(chosen.len() * gets.len());
        for value in values {
            match value {
                Some(value) => reply.bulk(&value),
                None => reply.null(),
            }
        }
        return Ok(());
    };
    let mut bytes = 0;
    let values = values.map(Option::unwrap_or_default).map(|value| {
        bytes += value.len().max(ELEMENT_BYTES_MIN);
        draft.admit(target, bytes).map(|()| value.into_owned())
    });
    let values: Vec<Vec<u8>> = values.collect::<Result<_, _>>()?;
    draft.delete(target);
    for value in &values {
        draft.push(target, Side::Right, value);
    }
    reply.integer(values.len() as i64);
    Ok(())
}

/// Returns the keys that the patterns of SORT refer to. Returns `None` if there are more than `LOCKED_KEYS_MAX`; the
/// caller then locks the whole database.
pub fn keys_by_content(
    spec: &CommandSpec,
    args: &[&[u8]],
    draft: &Draft<'_>,
) -> Option<Vec<Vec<u8>>> {
    let is_sort =
        matches!(spec.id, CommandId::Sort | CommandId::SortRo) && spec.accepts(args.len());
    let Some(Ok(request)) = is_sort.then(|| SortRequest::parse(spec.id, args)) else {
        return Some(Vec::new());
    };
    let by = request.by.map(Pattern::parse);
    let keyed = |pattern: &&Pattern<'_>| matches!(pattern, Pattern::Key { .. });
    let patterns: Vec<&Pattern<'_>> = request.gets.iter().chain(&by).filter(keyed).collect();
    if patterns.is_empty() {
        return Some(Vec::new());
    }
    let (_, elements) = request
        .elements(args[1], draft, Style::USUAL)
        .unwrap_or((Kind::List, Vec::new()));
    let keys = elements
        .iter()
        .flat_map(|element| patterns.iter().filter_map(|pattern| pattern.key(element)));
    (elements.len() * patterns.len() <= LOCKED_KEYS_MAX).then(|| keys.collect())
}
