//! Parses the one-line syntax of a command's arguments, and writes it in the format of `COMMAND DOCS`.
//!
//! ```text
//! key value    arguments          (a | b)  one of several    (a b)...    once or more
//! NX           a keyword          [a]      optional          EX seconds  an argument after a keyword
//! ```

use crate::reply::Reply;

/// One argument, or a group of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Argument<'s> {
    /// The keyword that precedes it.
    token: Option<&'s str>,
    shape: Shape<'s>,
    is_optional: bool,
    is_repeated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Shape<'s> {
    /// A keyword without a value.
    Token,
    /// A value, by its name.
    Value(&'s str),
    OneOf(Vec<Argument<'s>>),
    Block(Vec<Argument<'s>>),
}

impl Default for Shape<'_> {
    fn default() -> Self {
        Self::Block(Vec::new())
    }
}

/// Parses a syntax line. It cannot fail: the lines are constants, and a test parses all of them.
pub(super) fn parse(line: &str) -> Vec<Argument<'_>> {
    let mut rest = Words(line);
    rest.sequence()
}

/// The unread part of a line.
struct Words<'s>(&'s str);

impl<'s> Words<'s> {
    /// Takes the next word, bracket or bar.
    fn next(&mut self) -> Option<&'s str> {
        let text = self.0.trim_start();
        let end = match text.find(|c: char| c.is_whitespace() || "()[]|.".contains(c)) {
            Some(0) if text.starts_with("...") => 3,
            Some(0) => 1,
            Some(end) => end,
            None => text.len(),
        };
        let (word, rest) = text.split_at(end);
        self.0 = rest;
        Some(word).filter(|word| !word.is_empty())
    }

    fn peek(&self) -> Option<&'s str> {
        Words(self.0).next()
    }

    /// Reads arguments up to a bar, a closing bracket or the end.
    fn sequence(&mut self) -> Vec<Argument<'s>> {
        let mut arguments = Vec::new();
        while self
            .peek()
            .is_some_and(|word| !matches!(word, "|" | ")" | "]"))
        {
            arguments.extend(self.argument());
        }
        arguments
    }

    fn argument(&mut self) -> Option<Argument<'s>> {
        let word = self.next()?;
        let mut argument = match word {
            "[" | "(" => Argument {
                is_optional: word == "[",
                ..self.group()
            },
            word if is_token(word) => {
                let takes = |next: &str| next == "(" || (is_name(next) && !is_token(next));
                let value = if self.peek().is_some_and(takes) {
                    self.argument()
                } else {
                    None
                };
                Argument {
                    token: Some(word),
                    ..value.unwrap_or(Argument {
                        shape: Shape::Token,
                        ..Argument::default()
                    })
                }
            }
            name => Argument {
                shape: Shape::Value(name),
                ..Argument::default()
            },
        };
        if self.peek() == Some("...") {
            self.next();
            argument.is_repeated = true;
        }
        Some(argument)
    }

    /// Parses the contents of brackets, including the closing bracket.
    fn group(&mut self) -> Argument<'s> {
        let mut choices = Vec::new();
        loop {
            let mut sequence = self.sequence();
            choices.push(if sequence.len() == 1 {
                sequence.remove(0)
            } else {
                Argument {
                    shape: Shape::Block(sequence),
                    ..Argument::default()
                }
            });
            if self.next() != Some("|") {
                break;
            }
        }
        if choices.len() == 1 {
            choices.remove(0)
        } else {
            Argument {
                shape: Shape::OneOf(choices),
                ..Argument::default()
            }
        }
    }
}

fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphanumeric())
}

fn is_token(word: &str) -> bool {
    is_name(word) && !word.contains(|c: char| c.is_ascii_lowercase())
}

/// Returns the type that `COMMAND DOCS` reports for a value with this name.
fn type_of(name: &str) -> &'static str {
    match name {
        "key" | "newkey" | "source" | "destination" => "key",
        "pattern" => "pattern",
        "float-increment" | "height" | "timeout" | "latitude" | "longitude" | "radius"
        | "score" | "weight" | "width" => "double",
        "unix-time-seconds" | "unix-time-milliseconds" => "unix-time",
        "client-id" | "count" | "cursor" | "decrement" | "destination-db" | "end" | "increment"
        | "index" | "limit" | "milliseconds" | "numfields" | "numkeys" | "numlocal"
        | "numreplicas" | "offset" | "port" | "protover" | "seconds" | "start" => "integer",
        _ => "string",
    }
}

/// Writes arguments as an array of maps.
pub(super) fn write(arguments: &[Argument<'_>], reply: &mut Reply<'_>) {
    reply.array(arguments.len());
    for argument in arguments {
        argument.write(reply);
    }
}

impl Argument<'_> {
    /// Returns the name of the first value or keyword, because groups have no name of their own.
    fn name(&self) -> String {
        match (&self.shape, self.token) {
            (Shape::Value(name), _) => (*name).to_owned(),
            (_, Some(token)) => token.to_ascii_lowercase(),
            (Shape::OneOf(parts) | Shape::Block(parts), None) => {
                parts.first().map_or_default(Self::name)
            }
            (Shape::Token, None) => String::new(),
        }
    }

    fn write(&self, reply: &mut Reply<'_>) {
        let (kind, parts) = match &self.shape {
            Shape::Token => ("pure-token", None),
            Shape::Value(name) => (type_of(name), None),
            Shape::OneOf(parts) => ("oneof", Some(parts)),
            Shape::Block(parts) => ("block", Some(parts)),
        };
        let flags = [
            (self.is_optional, "optional"),
            (self.is_repeated, "multiple"),
        ];
        let flags = || flags.iter().filter(|(is_set, _)| *is_set);
        let count = 2
            + usize::from(self.token.is_some())
            + usize::from(flags().count() > 0)
            + usize::from(parts.is_some());
        reply.map(count);
        for (key, value) in [("name", self.name().as_str()), ("type", kind)] {
            reply.bulk(key.as_bytes());
            reply.bulk(value.as_bytes());
        }
        if let Some(token) = self.token {
            reply.bulk(b"token");
            reply.bulk(token.as_bytes());
        }
        if flags().count() > 0 {
            reply.bulk(b"flags");
            reply.set(flags().count());
            flags().for_each(|(_, name)| reply.simple(name));
        }
        if let Some(parts) = parts {
            reply.bulk(b"arguments");
            write(parts, reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the hint that redis-cli shows.
    fn hint(arguments: &[Argument<'_>], separator: &str) -> String {
        let one = |argument: &Argument<'_>| {
            let value = match &argument.shape {
                Shape::Token => String::new(),
                Shape::Value(name) => (*name).to_owned(),
                Shape::OneOf(parts) => hint(parts, "|"),
                Shape::Block(parts) => hint(parts, " "),
            };
            let blank = if value.is_empty() { "" } else { " " };
            let token = argument
                .token
                .map_or(String::new(), |t| t.to_owned() + blank);
            let mut text = format!("{token}{value}");
            if argument.is_repeated {
                text = format!("{text} [{value} ...]");
            }
            if argument.is_optional {
                text = format!("[{text}]");
            }
            text
        };
        arguments
            .iter()
            .map(one)
            .collect::<Vec<_>>()
            .join(separator)
    }

    #[test]
    fn syntax_lines_become_the_hints_that_redis_gives() {
        for (line, expected) in [
            ("", ""),
            ("key...", "key [key ...]"),
            ("key (field value)...", "key field value [field value ...]"),
            (
                "key value [NX | XX] [GET] [EX seconds | KEEPTTL]",
                "key value [NX|XX] [GET] [EX seconds|KEEPTTL]",
            ),
            ("key [count [WITHVALUES]]", "key [count [WITHVALUES]]"),
            (
                "[protover [AUTH username password] [SETNAME name]]",
                "[protover [AUTH username password] [SETNAME name]]",
            ),
            ("[SKIPME (YES | NO)]", "[SKIPME YES|NO]"),
        ] {
            assert_eq!(hint(&parse(line), " "), expected, "{line}");
        }
    }

    #[test]
    fn every_syntax_line_is_read_to_its_end() {
        let commands = super::super::all().iter();
        let lines = commands.flat_map(|spec| {
            let own = std::iter::once(spec.syntax);
            own.chain(spec.subcommands().iter().map(|sub| sub.syntax))
        });
        for line in lines {
            let mut words = Words(line);
            words.sequence();
            assert_eq!(words.next(), None, "{line}");
        }
    }
}
