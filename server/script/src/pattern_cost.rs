//! Bounds the work of Lua's pattern matcher, which cannot be interrupted, and backtracks exponentially for patterns such
//! as `a*a*a*a*b`. A search that could be long is rehearsed here first, with a budget of steps.
//!
//! The rehearsal ends without a verdict where Lua would raise an error for a malformed pattern.

/// Steps that any search may take, which is about a second.
const STEPS_MAX: usize = 200_000_000;
/// Further steps for each byte of the subject, so that linear searches always pass.
const STEPS_PER_BYTE: usize = 16;

/// How a function of `string` searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    /// For the pattern as plain text.
    Plain,
    /// For the first match.
    First,
    /// For all matches. With `is_anchored`, a leading `^` is special.
    All { is_anchored: bool },
}

/// Whether the search ends within the budget.
pub(crate) fn is_affordable(subject: &[u8], pattern: &[u8], search: Search) -> bool {
    // Each repetition multiplies the worst case by the length of the subject.
    let repeats = pattern
        .iter()
        .filter(|it| b"*+-?b123456789".contains(it))
        .count();
    let repeats = if search == Search::Plain {
        0
    } else {
        repeats as u32
    };
    let worst = (subject.len() + 2)
        .saturating_pow(repeats + 1)
        .saturating_mul(pattern.len());
    let mut rehearsal = Rehearsal {
        subject,
        captures: Vec::new(),
        steps_left: STEPS_MAX + STEPS_PER_BYTE * subject.len(),
    };
    worst <= STEPS_MAX || rehearsal.search(pattern, search) != Err(End::Exhausted)
}

#[derive(Debug, PartialEq, Eq)]
enum End {
    Exhausted,
    Malformed,
}

struct Rehearsal<'s> {
    subject: &'s [u8],
    /// Start of each capture, and its end once it is closed.
    captures: Vec<(usize, Option<usize>)>,
    steps_left: usize,
}

impl Rehearsal<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), End> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(End::Exhausted)?;
        Ok(())
    }

    fn search(&mut self, pattern: &[u8], search: Search) -> Result<(), End> {
        // Lua 5.1 ends a pattern at a zero byte.
        let cut = pattern.split(|it| *it == 0).next().unwrap_or_default();
        let may_anchor = !matches!(search, Search::Plain | Search::All { is_anchored: false });
        let anchored = cut.strip_prefix(b"^").filter(|_| may_anchor);
        let mut at = 0;
        while at <= self.subject.len() {
            let end = match search {
                Search::Plain => self.text(at, pattern)?,
                _ => self.matches(at, anchored.unwrap_or(cut))?,
            };
            if anchored.is_some() || (end.is_some() && !matches!(search, Search::All { .. })) {
                break;
            }
            self.captures.clear();
            at = end.unwrap_or(0).max(at + 1);
        }
        Ok(())
    }

    fn text(&mut self, at: usize, text: &[u8]) -> Result<Option<usize>, End> {
        let same = self.subject[at..]
            .iter()
            .zip(text)
            .take_while(|(a, b)| a == b)
            .count();
        self.spend(1 + same)?;
        Ok((same == text.len()).then_some(at + same))
    }

    /// Returns the end of a match at this position.
    fn matches(&mut self, mut at: usize, mut pattern: &[u8]) -> Result<Option<usize>, End> {
        loop {
            self.spend(1)?;
            let subject = self.subject;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == subject.len()).then_some(at)),
                [b'(' | b')', ..] => return self.capture(at, pattern),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'f', rest @ ..] => {
                    let (set, rest) = split_item(rest)?;
                    let is_in = |at: Option<usize>| {
                        accepts(set, at.and_then(|at| subject.get(at).copied()).unwrap_or(0))
                    };
                    self.spend(set.len())?;
                    (
                        (!is_in(at.checked_sub(1)) && is_in(Some(at))).then_some(at),
                        rest,
                    )
                }
                [b'%', digit @ b'1'..=b'9', rest @ ..] => {
                    match self.captures.get(usize::from(digit - b'1')) {
                        Some((usize::MAX, _)) => (None, rest),
                        Some(&(start, Some(end))) => (self.text(at, &subject[start..end])?, rest),
                        _ => return Err(End::Malformed),
                    }
                }
                _ => match split_item(pattern)? {
                    (item, [repeat @ (b'*' | b'+' | b'-' | b'?'), rest @ ..]) => {
                        return self.repeated(at, item, *repeat, rest);
                    }
                    (item, rest) => (self.item(at, item)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    fn item(&mut self, at: usize, item: &[u8]) -> Result<bool, End> {
        self.spend(item.len().div_ceil(4))?;
        Ok(self
            .subject
            .get(at)
            .is_some_and(|byte| accepts(item, *byte)))
    }

    fn repeated(
        &mut self,
        at: usize,
        item: &[u8],
        repeat: u8,
        rest: &[u8],
    ) -> Result<Option<usize>, End> {
        let mut end = at;
        if repeat == b'-' {
            loop {
                let found = self.matches(end, rest)?;
                if found.is_some() || !self.item(end, item)? {
                    return Ok(found);
                }
                end += 1;
            }
        }
        while (repeat != b'?' || end == at) && self.item(end, item)? {
            end += 1;
        }
        for from in (at + usize::from(repeat == b'+')..=end).rev() {
            if let found @ Some(_) = self.matches(from, rest)? {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn capture(&mut self, at: usize, pattern: &[u8]) -> Result<Option<usize>, End> {
        let count = self.captures.len();
        if let [b'(', b')', rest @ ..] = pattern {
            // A position, to which no text is equal.
            self.captures.push((usize::MAX, Some(at)));
            let found = self.matches(at, rest);
            self.captures.truncate(count);
            return found;
        }
        let open = self.captures.iter().rposition(|(_, end)| end.is_none());
        let closed = if pattern[0] == b')' {
            Some(open.ok_or(End::Malformed)?)
        } else {
            None
        };
        match closed {
            Some(closed) => self.captures[closed].1 = Some(at),
            None => self.captures.push((at, None)),
        }
        let found = self.matches(at, &pattern[1..])?;
        self.captures.truncate(count);
        if let Some(closed) = closed {
            self.captures[closed].1 = None;
        }
        Ok(found)
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>, End> {
        let mut depth = usize::from(self.subject.get(at) == Some(&open));
        for (end, byte) in self.subject.iter().enumerate().skip(at + 1) {
            if depth == 0 {
                break;
            }
            self.spend(1)?;
            depth = if *byte == close {
                depth - 1
            } else {
                depth + usize::from(*byte == open)
            };
            if depth == 0 {
                return Ok(Some(end + 1));
            }
        }
        Ok(None)
    }
}

/// Splits off what matches a single byte: a character, a class or a set.
fn split_item(pattern: &[u8]) -> Result<(&[u8], &[u8]), End> {
    let width = |at: usize| 1 + usize::from(pattern.get(at) == Some(&b'%'));
    let mut length = width(0);
    if pattern.first() == Some(&b'[') {
        length += usize::from(pattern.get(1) == Some(&b'^'));
        length += width(length);
        while *pattern.get(length).ok_or(End::Malformed)? != b']' {
            length += width(length);
        }
        length += 1;
    }
    pattern.split_at_checked(length).ok_or(End::Malformed)
}

fn accepts(item: &[u8], byte: u8) -> bool {
    match item {
        b"." => true,
        [b'%', class] => is_of_class(*class, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => item == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_in, rest) = match set {
            [] => return false,
            [b'%', class, rest @ ..] => (is_of_class(*class, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [one, rest @ ..] => (*one == byte, rest),
        };
        if is_in {
            return true;
        }
        set = rest;
    }
}

fn is_of_class(class: u8, byte: u8) -> bool {
    let is_member = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_member != class.is_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lua::{Lua, Stack};
    use crate::state::State;
    use std::rc::Rc;

    /// A rehearsal that ended earlier than Lua's search would let a long one pass.
    #[test]
    fn a_rehearsal_finds_what_lua_finds() {
        let mut lua = Lua::new(Rc::new(State::new("8", 0, 8 << 20, || false))).unwrap();
        let code = b"return (select(2, string.find(...)))";
        let find = lua.enter(|stack| stack.compile(code, c"find")).unwrap();
        let parts = [
            "a", "b", ".", "%a", "%W", "[ab]", "[^a]", "[]a-c]", "*", "+", "-", "?", "(", ")",
            "%1", "%bab", "%f[b]", "$",
        ];
        for seed in 0..20_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let pattern: String = (0..random.usize(1..7))
                .map(|_| random.choice(parts).unwrap())
                .collect();
            let subject: String = (0..random.usize(..8))
                .map(|_| random.choice(['a', 'b', '-']).unwrap())
                .collect();
            let push = |stack: &Stack<'_>| {
                stack.push(&*subject)?;
                stack.push(&*format!("^{pattern}"))
            };
            let found = lua.call(None, &find, push, |_, end| {
                Ok(end.ok().map(|end| end.as_integer().map(|end| end as usize)))
            });
            let Some(expected) = found.unwrap() else {
                continue;
            };
            let mut rehearsal = Rehearsal {
                subject: subject.as_bytes(),
                captures: Vec::new(),
                steps_left: STEPS_MAX,
            };
            assert_eq!(
                rehearsal.matches(0, pattern.as_bytes()),
                Ok(expected),
                "seed {seed}: {pattern} in {subject}"
            );
        }
    }
}
