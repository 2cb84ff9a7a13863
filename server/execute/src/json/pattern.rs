//! The regular expressions of `=~`. A pattern that is invalid or too expensive fails the command, because a negated
//! filter would otherwise select every value.

use super::document::Document;
use super::failure::{Failure, Result, shortened};
use super::value::unquote;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeMap;

/// Classes of the memory that a compiled pattern needs, in bytes, with the steps that compiling up to that size adds.
/// The last size is the limit of Redis.
const SIZES: [(usize, usize); 4] = [
    (4 << 10, 50_000),
    (64 << 10, 0),
    (1 << 20, 0),
    (10 << 20, 500_000),
];
/// In the worst case, a search takes as long as the product of the sizes of the text and of the compiled pattern.
const PRODUCT_PER_STEP: usize = 16 << 10;
/// Steps for an escape. One such as `\w` expands to several kilobytes before the size limit applies.
const ESCAPE_STEPS: usize = 100;
/// Steps for making a class ignore case, if it may span all of Unicode. Each of its characters is visited.
const FOLDING_STEPS: usize = 50_000;

struct Compiled {
    regex: Regex,
    /// Its class in [`SIZES`].
    size: usize,
}

/// The patterns that a search has compiled, by their text as a JSON string.
#[derive(Default)]
pub(super) struct Patterns(BTreeMap<Vec<u8>, Compiled>);

impl Patterns {
    /// Compiles a pattern, which is a JSON string, unless it is known.
    pub(super) fn prepare(&mut self, document: &Document<'_>, pattern: &[u8]) -> Result {
        if !self.0.contains_key(pattern) {
            let compiled = compile(document, &String::from_utf8_lossy(&unquote(pattern)))?;
            self.0.insert(pattern.to_vec(), compiled);
        }
        Ok(())
    }

    /// Whether a pattern occurs in a text. Both are JSON strings.
    pub(super) fn is_match(
        &mut self,
        document: &Document<'_>,
        text: &[u8],
        pattern: &[u8],
    ) -> Result<bool> {
        self.prepare(document, pattern)?;
        let Compiled { regex, size } = &self.0[pattern];
        document.spend(text.len().saturating_mul(*size) / PRODUCT_PER_STEP)?;
        Ok(regex.is_match(&unquote(text)))
    }
}

fn compile(document: &Document<'_>, pattern: &str) -> Result<Compiled> {
    let refusal = |problem: &str| {
        let pattern = shortened(pattern);
        Failure::new(format_args!("the pattern '{pattern}' {problem}"))
    };
    let spend = |steps| {
        let problem = "is too expensive to compile; use fewer or simpler patterns";
        document.spend(steps).map_err(|_| refusal(problem))
    };
    spend(parsing_steps(pattern))?;
    let mut builder = RegexBuilder::new(pattern);
    for (size, steps) in SIZES {
        spend(steps)?;
        match builder.size_limit(size).build() {
            Ok(regex) => return Ok(Compiled { regex, size }),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(error) => {
                // The lines before the last one repeat the pattern.
                let text = error.to_string();
                let cause = text.lines().next_back().unwrap_or_default();
                let cause = cause.trim_start_matches("error: ");
                return Err(refusal(&format!("is invalid: {cause}")));
            }
        }
    }
    Err(refusal("is too large; use smaller repetition counts"))
}

/// Estimates the work of parsing a pattern, which the size limit does not bound. The estimate may be too high.
fn parsing_steps(pattern: &str) -> usize {
    let count = |token| pattern.matches(token).count();
    let mut steps = pattern.len() + ESCAPE_STEPS * count("\\");
    if may_ignore_case(pattern) && may_have_wide_class(pattern) {
        steps += FOLDING_STEPS * (count("[") + count("\\p") + count("\\P"));
    }
    steps
}

fn may_ignore_case(pattern: &str) -> bool {
    pattern.split("(?").skip(1).any(|group| {
        let mut flags = group.chars().take_while(|next| !matches!(next, ':' | ')'));
        flags.any(|flag| flag == 'i')
    })
}

/// Whether a class may hold much more than ASCII.
fn may_have_wide_class(pattern: &str) -> bool {
    let tokens = [
        "\\p", "\\P", "\\S", "\\W", "\\D", "\\x", "\\u", "\\U", "[^", "[:^",
    ];
    !pattern.is_ascii() || tokens.iter().any(|token| pattern.contains(token))
}
