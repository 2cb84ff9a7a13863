//! Finds the values that a path matches, in the order in which Redis returns them.

use super::document::{Document, Node};
use super::failure::Result;
use super::path::{Filter, Operator, Path, Segment, Selector, Term};
use super::pattern::Patterns;
use super::value::{Shape, Value, number, unquote};
use std::cmp::Ordering;
use std::rc::Rc;

pub(super) type Nodes<'d> = Vec<Rc<Node<'d>>>;

/// Returns the matches of a path. A value can match several times.
pub(super) fn select<'d>(document: &'d Document<'_>, path: &Path<'_>) -> Result<Nodes<'d>> {
    Search::new(document, path)?.follow(document.root(), &path.segments)
}

/// Returns the matches of a path without its last segment.
pub(super) fn select_parents<'d>(document: &'d Document<'_>, path: &Path<'_>) -> Result<Nodes<'d>> {
    let Some((_, before)) = path.segments.split_last() else {
        return Ok(Vec::new());
    };
    Search::new(document, path)?.follow(document.root(), before)
}

struct Search<'d, 'a> {
    document: &'d Document<'a>,
    patterns: Patterns,
}

impl<'d, 'a> Search<'d, 'a> {
    /// Fails if the path has a bad pattern, whether or not the document has a string to try it on.
    fn new(document: &'d Document<'a>, path: &Path<'_>) -> Result<Self> {
        let mut patterns = Patterns::default();
        for pattern in &path.patterns {
            patterns.prepare(document, pattern.head())?;
        }
        Ok(Self { document, patterns })
    }

    fn follow(&mut self, start: Rc<Node<'d>>, segments: &[Segment]) -> Result<Nodes<'d>> {
        let mut nodes = vec![start];
        for segment in segments {
            if nodes.is_empty() {
                break;
            }
            for node in std::mem::take(&mut nodes) {
                self.apply(segment, &node, &mut nodes)?;
            }
        }
        Ok(nodes)
    }

    fn apply(&mut self, segment: &Segment, node: &Rc<Node<'d>>, found: &mut Nodes<'d>) -> Result {
        if !node.item.is_container() {
            return Ok(());
        }
        let document = self.document;
        document.spend(1)?;
        let mut add = |child: Option<Rc<Node<'d>>>| {
            found.extend(child);
            document.spend(1)
        };
        match &segment.selector {
            Selector::All => document.visit(node, |child| add(Some(child)))?,
            Selector::Names(names) => names.iter().try_for_each(|name| {
                document.spend(name.len() / 256)?;
                add(node.member(name.as_bytes()))
            })?,
            Selector::Indexes(_) | Selector::Slice { .. } if node.item.shape() == Shape::Object => {
            }
            Selector::Indexes(indexes) => {
                let children = node.children();
                for index in indexes {
                    // As in Redis, an index before the start stands for the first element.
                    let item = children.at(from_end(*index, children.len()).max(0) as usize);
                    add(item.map(|item| node.child(item)))?;
                }
            }
            Selector::Slice { start, end, step } => {
                let children = node.children();
                let length = children.len();
                let bound = |index| from_end(index, length).clamp(0, length as i64) as usize;
                let range = start.map_or(0, bound)..end.map_or(length, bound);
                document.spend(range.len() / 16)?;
                for item in children
                    .starting_at(range.start)
                    .take(range.len())
                    .step_by(*step)
                {
                    add(Some(node.child(item)))?;
                }
            }
            Selector::Filter(filter) => document.visit(node, |child| {
                if self.accepts(filter, &child)? {
                    add(Some(child))?;
                }
                Ok(())
            })?,
        }
        if segment.descends {
            document.visit(node, |child| self.apply(segment, &child, found))?;
        }
        Ok(())
    }

    fn accepts(&mut self, filter: &Filter, node: &Rc<Node<'d>>) -> Result<bool> {
        match filter {
            Filter::Any(filters) | Filter::All(filters) => {
                let decisive = matches!(filter, Filter::Any(_));
                for filter in filters {
                    if self.accepts(filter, node)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Filter::Not(filter) => Ok(!self.accepts(filter, node)?),
            Filter::Constant(value) => self.document.spend(1).map(|()| *value),
            Filter::Exists(term) => Ok(!self.matches(term, node)?.is_empty()),
            Filter::Compare(left, operator, right) => {
                let (left, right) = (self.values(left, node)?, self.values(right, node)?);
                // Any pair of matches decides, and `!=` is the opposite of `==`.
                let is_negated = *operator == Operator::NotEqual;
                for (left, right) in left
                    .iter()
                    .flat_map(|left| right.iter().map(move |right| (left, right)))
                {
                    self.document
                        .spend(left.count() + (left.head().len() + right.head().len()) / 1024)?;
                    if self.compare(left, *operator, right)? {
                        return Ok(!is_negated);
                    }
                }
                Ok(is_negated)
            }
        }
    }

    fn matches(&mut self, term: &Term, node: &Rc<Node<'d>>) -> Result<Nodes<'d>> {
        self.document.spend(1)?;
        match term {
            Term::Current(segments) => self.follow(Rc::clone(node), segments),
            Term::Root(segments) => self.follow(self.document.root(), segments),
            Term::Literal(_) => Ok(Vec::new()),
        }
    }

    fn values(&mut self, term: &Term, node: &Rc<Node<'d>>) -> Result<Vec<Value>> {
        if let Term::Literal(value) = term {
            self.document.spend(1 + value.head().len() / 256)?;
            return Ok(vec![value.clone()]);
        }
        self.matches(term, node)?
            .iter()
            .map(|node| self.document.value(node))
            .collect()
    }

    fn compare(&mut self, left: &Value, operator: Operator, right: &Value) -> Result<bool> {
        let order = order(left, right);
        Ok(match operator {
            Operator::Equal | Operator::NotEqual => order == Some(Ordering::Equal),
            Operator::Less => order.is_some_and(Ordering::is_lt),
            Operator::LessOrEqual => order.is_some_and(Ordering::is_le),
            Operator::Greater => order.is_some_and(Ordering::is_gt),
            Operator::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
            Operator::Matches => return self.is_match(left.head(), right.head()),
        })
    }

    fn is_match(&mut self, text: &[u8], pattern: &[u8]) -> Result<bool> {
        if [text, pattern].map(Shape::of) != [Shape::String; 2] {
            return Ok(false);
        }
        self.patterns.is_match(self.document, text, pattern)
    }
}

/// Converts an index that counts from the end if it is negative.
pub(super) fn from_end(index: i64, length: usize) -> i64 {
    if index < 0 {
        index + length as i64
    } else {
        index
    }
}

/// Orders two values of the same type. Arrays and objects can only be equal.
fn order(left: &Value, right: &Value) -> Option<Ordering> {
    let (one, other) = (left.head(), right.head());
    match (Shape::of(one), Shape::of(other)) {
        (Shape::Number, Shape::Number) => order_numbers(one, other),
        (Shape::String, Shape::String) => Some(unquote(one).cmp(&unquote(other))),
        (Shape::Boolean, Shape::Boolean) => Some(one.cmp(other)),
        _ => are_equal(left, right).then_some(Ordering::Equal),
    }
}

/// Whether two values are equal in a filter, where 1 equals 1.0 at any depth (RFC 9535, section 2.3.5.2.2).
fn are_equal(left: &Value, right: &Value) -> bool {
    let is_same = |left, right| order(left, right) == Some(Ordering::Equal);
    match (left, right) {
        (Value::Array(left), Value::Array(right)) => {
            let mut pairs = left.iter().zip(right);
            left.len() == right.len() && pairs.all(|(left, right)| is_same(left, right))
        }
        (Value::Object(left), Value::Object(right)) => {
            let has = |(name, value)| {
                right
                    .get::<String>(name)
                    .is_some_and(|it| is_same(value, it))
            };
            left.len() == right.len() && left.iter().all(has)
        }
        _ => left == right,
    }
}

/// Orders two numbers by their exact values. As floats, neighbouring integers beyond 2^53 would be equal.
fn order_numbers(one: &[u8], other: &[u8]) -> Option<Ordering> {
    let rounded = number(one)?.as_float();
    let order = rounded.partial_cmp(&number(other)?.as_float())?;
    if order.is_ne() {
        return Some(order);
    }
    // If either is an integer, `rounded` is a whole number of at most 65 bits. Two floats get the same result.
    let exact = |text| {
        let integer = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
        integer.unwrap_or(rounded as i128)
    };
    Some(exact(one).cmp(&exact(other)))
}
