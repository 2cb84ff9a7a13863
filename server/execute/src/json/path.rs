//! Parses a path: JSONPath as Redis has it, or the older form that does not begin with `$`.
//!
//! ```text
//! path       $ segment...
//! segment    .name    .*    [selector]    and each of them after ..
//! selector   *    'name', ...    index, ...    start:end:step    ?filter
//! filter     term    term == term    !filter    (filter)    filter && filter    filter || filter
//! term       @ segment...    $ segment...    number    string    true    false    null
//! ```
//! The crates for JSONPath follow RFC 9535, which lacks `=~` and names such as `a-b`, and they need the whole document
//! in memory.

use super::failure::{Failure, Result, shortened};
use super::literal::{self, Problem, Usage};
use super::value::{Shape, Value};

const PATH_BYTES_MAX: usize = 64 << 10;
/// Most filters, parentheses and negations inside each other.
const NESTING_MAX: usize = 32;
/// The characters that may separate tokens (RFC 9535, section 2.1.1). Other spaces belong to names.
const BLANKS: [char; 4] = [' ', '\t', '\n', '\r'];

#[derive(Debug)]
pub(super) struct Path<'t> {
    /// The path as the client wrote it.
    pub(super) text: &'t str,
    /// Whether it has the older form, for which commands reply with one value and not with an array of matches.
    pub(super) is_legacy: bool,
    pub(super) segments: Vec<Segment>,
    /// The strings that follow `=~` anywhere in it.
    pub(super) patterns: Vec<Value>,
}

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) selector: Selector,
    /// Whether it also applies to all that a value contains.
    pub(super) descends: bool,
}

#[derive(Debug)]
pub(super) enum Selector {
    All,
    Names(Vec<String>),
    Indexes(Vec<i64>),
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: usize,
    },
    Filter(Filter),
}

#[derive(Debug)]
pub(super) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Constant(bool),
    Exists(Term),
    Compare(Term, Operator, Term),
}

#[derive(Debug)]
pub(super) enum Term {
    Current(Vec<Segment>),
    Root(Vec<Segment>),
    Literal(Value),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

impl<'t> Path<'t> {
    pub(super) fn parse(text: &'t [u8]) -> Result<Self> {
        if text.len() > PATH_BYTES_MAX {
            return Err(Failure::new(format_args!(
                "a path can have at most {PATH_BYTES_MAX} bytes"
            )));
        }
        let text = str::from_utf8(text).map_err(|_| Failure::new("the path is not valid UTF-8"))?;
        let is_legacy = !(text == "$" || text.starts_with("$.") || text.starts_with("$["));
        let rest = if is_legacy && text != "." {
            text
        } else {
            &text[1..]
        };
        let mut parser = Parser {
            rest,
            nesting: 0,
            patterns: Vec::new(),
            problem: None,
        };
        let segments = parser.segments(is_legacy);
        let is_complete = parser.ahead().is_empty() && !text.is_empty();
        let Some(segments) = segments.filter(|_| is_complete) else {
            let offset = text.len() - parser.rest.len();
            let problem = parser.problem.map(|problem| format!(": {problem}"));
            return Err(Failure::new(format_args!(
                "invalid path '{}' at offset {offset}{}",
                shortened(text),
                problem.unwrap_or_default()
            )));
        };
        Ok(Self {
            text,
            is_legacy,
            segments,
            patterns: parser.patterns,
        })
    }

    /// Parses an optional argument, whose default is the root in the older form.
    pub(super) fn or_root(text: Option<&&'t [u8]>) -> Result<Self> {
        Self::parse(text.copied().unwrap_or(b"."))
    }

    pub(super) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the error for an older path without a match. `otherwise` names what else may be the cause.
    pub(super) fn missing(&self, otherwise: &str) -> Failure {
        let or = if otherwise.is_empty() { "" } else { " or " };
        Failure::new(format_args!(
            "Path '{}' does not exist{or}{otherwise}",
            shortened(self.text)
        ))
    }
}

/// The unread part of a path. Its methods return `None` at the place of an error.
struct Parser<'t> {
    rest: &'t str,
    nesting: usize,
    patterns: Vec<Value>,
    /// The reason for the error, if its place does not explain it.
    problem: Option<Problem>,
}

impl<'t> Parser<'t> {
    /// Returns the text from the next token on.
    fn ahead(&self) -> &'t str {
        self.rest.trim_start_matches(BLANKS)
    }

    fn refuse<T>(&mut self, problem: Problem) -> Option<T> {
        self.problem = Some(problem);
        None
    }

    /// Takes a token if it comes next, after any spaces.
    fn take(&mut self, token: &str) -> bool {
        let rest = self.ahead().strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'t str {
        let text = self.ahead();
        let taken;
        (taken, self.rest) = text.split_at(text.find(|next| !accepts(next)).unwrap_or(text.len()));
        taken
    }

    /// Reads one or more items with a separator between them.
    fn list<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(separator) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn segments(&mut self, may_omit_dot: bool) -> Option<Vec<Segment>> {
        let mut segments = Vec::new();
        loop {
            let descends = self.take("..");
            let is_first = may_omit_dot && segments.is_empty() && !self.rest.is_empty();
            let has_dot = descends || self.take(".");
            let selector = if self.take("[") {
                self.selector().filter(|_| self.take("]"))?
            } else if !has_dot && !is_first {
                return Some(segments);
            } else if self.take("*") {
                Selector::All
            } else {
                let name = self.name()?;
                if name == "$" && !has_dot {
                    return self.refuse("remove the spaces around $");
                }
                Selector::Names(vec![name.to_owned()])
            };
            segments.push(Segment { selector, descends });
        }
    }

    /// Reads a name without quotes.
    fn name(&mut self) -> Option<&'t str> {
        let name = self
            .take_while(|next| !BLANKS.contains(&next) && !".[]()*?,'\"=!<>&|\\".contains(next));
        if self.rest.starts_with('\\') {
            return self.refuse("a name with an escape needs brackets and quotes");
        }
        // As a name, `n%2` would be missing everywhere, and `!=` would select every value.
        if self.nesting > 0 && name.contains(['+', '/', '%']) {
            return self.refuse(
                "filters have no arithmetic; a name with +, / or % needs brackets and quotes",
            );
        }
        (!name.is_empty()).then_some(name)
    }

    fn selector(&mut self) -> Option<Selector> {
        if self.take("*") {
            return Some(Selector::All);
        } else if self.take("?") {
            return self.filter().map(Selector::Filter);
        } else if self.has_string() {
            let names = self.list(",", |parser| parser.string(Usage::Text));
            return names.map(Selector::Names);
        }
        let before = self.rest;
        let start = self.integer();
        if !self.take(":") {
            self.rest = before;
            return self.list(",", Self::integer).map(Selector::Indexes);
        }
        let end = self.integer();
        let step = self
            .take(":")
            .then(|| self.integer())
            .flatten()
            .unwrap_or(1);
        let step = usize::try_from(step).ok().filter(|step| *step > 0)?;
        Some(Selector::Slice { start, end, step })
    }

    /// Takes an integer if one comes next, fits 64 bits and has no leading zero.
    fn integer(&mut self) -> Option<i64> {
        let before = self.rest;
        let word = self.take_while(|next| next == '-' || next.is_ascii_digit());
        let digits = word.trim_start_matches('-');
        let is_padded = digits.len() > 1 && digits.starts_with('0');
        match word.parse() {
            Ok(number) if !is_padded => Some(number),
            _ => {
                self.rest = before;
                None
            }
        }
    }

    fn has_string(&self) -> bool {
        self.ahead().starts_with(['"', '\''])
    }

    /// Reads a string, whose opening quote must come next.
    fn string(&mut self, usage: Usage) -> Option<String> {
        if !self.has_string() {
            return None;
        }
        let mut characters = self.ahead().chars();
        let quote = characters.next()?;
        let mut text = String::new();
        loop {
            let place = characters.as_str();
            match characters.next()? {
                next if next == quote => break,
                '\\' => {
                    let decoded = literal::unescape(&mut characters, quote, usage, &mut text);
                    if let Err(problem) = decoded {
                        self.rest = place;
                        return self.refuse(problem);
                    }
                }
                next => text.push(next),
            }
        }
        self.rest = characters.as_str();
        Some(text)
    }

    fn filter(&mut self) -> Option<Filter> {
        let all = |parser: &mut Self| parser.list("&&", Self::condition).map(Filter::All);
        self.list("||", all).map(Filter::Any)
    }

    fn condition(&mut self) -> Option<Filter> {
        self.nesting = Some(self.nesting + 1).filter(|nesting| *nesting <= NESTING_MAX)?;
        let filter = if self.take("!") {
            Filter::Not(self.condition()?.into())
        } else if self.take("(") {
            self.filter().filter(|_| self.take(")"))?
        } else {
            self.test()?
        };
        self.nesting -= 1;
        Some(filter)
    }

    /// Reads a comparison or a single term.
    fn test(&mut self) -> Option<Filter> {
        let left = self.term()?;
        match (left, self.operator()) {
            (left, Some(Operator::Matches)) => {
                Some(Filter::Compare(left, Operator::Matches, self.pattern()?))
            }
            (left, Some(operator)) => Some(Filter::Compare(left, operator, self.term()?)),
            (Term::Literal(value), None) if Shape::of(value.head()) == Shape::Boolean => {
                Some(Filter::Constant(value.head() == b"true"))
            }
            (Term::Literal(_), None) => self.refuse("a value must be compared with another one"),
            (query, None) => Some(Filter::Exists(query)),
        }
    }

    /// Reads the right side of `=~`.
    fn pattern(&mut self) -> Option<Term> {
        if self.has_string() {
            let pattern = Value::string(&self.string(Usage::Pattern)?);
            self.patterns.push(pattern.clone());
            return Some(Term::Literal(pattern));
        }
        match self.term()? {
            Term::Literal(_) => self.refuse("a pattern must be a string"),
            query => Some(query),
        }
    }

    fn operator(&mut self) -> Option<Operator> {
        let operators = [
            ("==", Operator::Equal),
            ("!=", Operator::NotEqual),
            ("<=", Operator::LessOrEqual),
            (">=", Operator::GreaterOrEqual),
            ("=~", Operator::Matches),
            ("<", Operator::Less),
            (">", Operator::Greater),
        ];
        let found = operators.into_iter().find(|(token, _)| self.take(token));
        found.map(|(_, operator)| operator)
    }

    fn term(&mut self) -> Option<Term> {
        if self.take("@") {
            self.segments(false).map(Term::Current)
        } else if self.take("$") {
            self.segments(false).map(Term::Root)
        } else if self.has_string() {
            Some(Term::Literal(Value::string(&self.string(Usage::Text)?)))
        } else {
            let word = self.take_while(|next| next.is_ascii_alphanumeric() || "+-.".contains(next));
            let value = Value::parse(word.as_bytes()).ok()?;
            match literal::check_exact(word, &value) {
                Ok(()) => Some(Term::Literal(value)),
                Err(problem) => self.refuse(problem),
            }
        }
    }
}
