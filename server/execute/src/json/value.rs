//! A JSON value as a tree, for operands and comparisons. Its members keep their order.

use super::failure::Failure;
use super::float;
use super::scan::children;
use super::text::canonical;
use indexmap::IndexMap;
use smallvec::SmallVec;
use std::borrow::Cow;
use tandem_merge::Number;
use tandem_proto::number::parse_i64;

/// Most values in a tree, which takes many times the memory of its text.
const VALUES_MAX: usize = 2_000_000;

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Shape {
    /// Returns the type of the value that begins with this text.
    pub(super) fn of(text: &[u8]) -> Self {
        match text.first() {
            Some(b'{') => Self::Object,
            Some(b'[') => Self::Array,
            Some(b'"') => Self::String,
            Some(b't' | b'f') => Self::Boolean,
            Some(b'-' | b'0'..=b'9') => Self::Number,
            _ => Self::Null,
        }
    }
}

/// A value. Two are equal if they have the same members in any order; an integer never equals a float.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    /// The canonical text of anything but an array or object.
    Scalar(SmallVec<u8, 16>),
    Array(Vec<Value>),
    Object(Box<IndexMap<String, Value>>),
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Scalar(one), Self::Scalar(other)) => is_same_head(one, other),
            (Self::Array(one), Self::Array(other)) => one == other,
            (Self::Object(one), Self::Object(other)) => one == other,
            _ => false,
        }
    }
}

/// Whether two scalars or opening brackets are equal. A float can have several spellings.
pub(super) fn is_same_head(one: &[u8], other: &[u8]) -> bool {
    one == other || float::read(one).is_some_and(|one| Some(one) == float::read(other))
}

impl Value {
    pub(crate) fn parse(text: &[u8]) -> Result<Self, Failure> {
        let mut values_left = VALUES_MAX;
        let value = Self::build(&canonical(text, None)?.bytes, &mut values_left);
        value.ok_or_else(|| {
            Failure::new(format_args!(
                "an operand can have at most {VALUES_MAX} values; use a smaller one"
            ))
        })
    }

    fn build(text: &[u8], values_left: &mut usize) -> Option<Self> {
        *values_left = values_left.checked_sub(1)?;
        Some(match Shape::of(text) {
            Shape::Array => {
                let values = children(text).map(|(_, text)| Self::build(text, values_left));
                Self::Array(values.collect::<Option<_>>()?)
            }
            Shape::Object => {
                let members = children(text).map(|(name, text)| {
                    let name = String::from_utf8_lossy(&unquote(name)).into_owned();
                    Some((name, Self::build(text, values_left)?))
                });
                Self::Object(Box::new(members.collect::<Option<_>>()?))
            }
            _ => Self::scalar(text),
        })
    }

    pub(super) fn scalar(text: impl AsRef<[u8]>) -> Self {
        Self::Scalar(SmallVec::from(text.as_ref()))
    }

    pub(super) fn string(text: &str) -> Self {
        let mut quoted = Vec::with_capacity(text.len() + 2);
        quote(text.as_bytes(), &mut quoted);
        Self::Scalar(quoted.into())
    }

    /// Returns the text of a scalar, and the opening bracket of anything else.
    pub(super) fn head(&self) -> &[u8] {
        match self {
            Self::Scalar(text) => text,
            Self::Array(_) => b"[",
            Self::Object(_) => b"{",
        }
    }

    /// Returns the value as compact JSON.
    pub(super) fn to_text(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Returns the number of values in it, including itself.
    pub(super) fn count(&self) -> usize {
        1 + match self {
            Self::Scalar(_) => 0,
            Self::Array(values) => values.iter().map(Self::count).sum(),
            Self::Object(members) => members.values().map(Self::count).sum(),
        }
    }

    /// Appends the value as compact JSON.
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.head());
        let mut child = |index: usize, name: Option<&String>, value: &Self| {
            out.extend((index > 0).then_some(b','));
            if let Some(name) = name {
                quote(name.as_bytes(), out);
                out.push(b':');
            }
            value.write(out);
        };
        match self {
            Self::Scalar(_) => {}
            Self::Array(values) => {
                values
                    .iter()
                    .enumerate()
                    .for_each(|(index, value)| child(index, None, value));
                out.push(b']');
            }
            Self::Object(members) => {
                members
                    .iter()
                    .enumerate()
                    .for_each(|(index, (name, value))| child(index, Some(name), value));
                out.push(b'}');
            }
        }
    }
}

/// Appends UTF-8 as a JSON string.
pub(super) fn quote(text: &[u8], out: &mut Vec<u8>) {
    if text
        .iter()
        .any(|byte| matches!(byte, ..0x20 | b'"' | b'\\'))
    {
        // Writing to a vector cannot fail.
        serde_json::to_writer(out, &String::from_utf8_lossy(text)).ok();
    } else {
        out.push(b'"');
        out.extend_from_slice(text);
        out.push(b'"');
    }
}

/// Returns the content of a JSON string.
pub(super) fn unquote(text: &[u8]) -> Cow<'_, [u8]> {
    match text {
        [b'"', content @ .., b'"'] if !content.contains(&b'\\') => content.into(),
        _ => serde_json::from_slice::<String>(text)
            .unwrap_or_default()
            .into_bytes()
            .into(),
    }
}

/// Returns the value of a JSON number. An integer beyond 63 bits becomes a float.
pub(super) fn number(text: &[u8]) -> Option<Number> {
    parse_i64(text)
        .map(Number::Int)
        .or_else(|| float::nearest(text).map(Number::Float))
}

/// Returns the name that `JSON.TYPE` gives to the value that begins with this text.
pub(super) fn type_name(text: &[u8]) -> &'static str {
    match Shape::of(text) {
        Shape::Null => "null",
        Shape::Boolean => "boolean",
        Shape::Number if text.iter().any(|byte| matches!(byte, b'.' | b'e')) => "number",
        Shape::Number => "integer",
        Shape::String => "string",
        Shape::Array => "array",
        Shape::Object => "object",
    }
}
