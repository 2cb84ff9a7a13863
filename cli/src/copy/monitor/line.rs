//! A line of Pika's monitor, and the keys that its command writes.
//!
//! ```text
//! +1700000000.123456 [0 10.0.0.1:51234] "set" "a\x00b" "value"
//! ```

use tandem_proto::command::{CommandId, lookup};

use crate::copy::changes::Changes;
use crate::exchange::Bytes;

/// Commands that only Pika has, and that change no key.
const READS: &str = "cache clearcache compactrange delbackup hscanx pkhrscanrange pkhscanrange pkrscanrange \
    pkscanrange ptype purgelogsto scandb scanx slotshashkey slotsinfo slotsmgrt-async-status slotsscan tcmalloc";

pub(super) struct Line {
    /// `None` in Pika 3.0, which has only one.
    database: Option<u32>,
    pub(super) client: Bytes,
    pub(super) words: Vec<Bytes>,
}

/// The effect of a command on one database.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Write {
    Keys(Vec<Bytes>),
    Flush,
    /// It may change any key, for this reason.
    Unnamed(&'static str),
}

impl Write {
    pub(super) fn report(&self, changes: &mut Changes) {
        match self {
            Self::Keys(keys) => changes.written.extend(keys.iter().cloned()),
            Self::Flush => changes.gap = Some("the source was flushed"),
            Self::Unnamed(reason) => changes.unnamed = Some(reason),
        }
    }
}

impl Line {
    /// Returns `None` if the text is not the line of a command.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let text = text.strip_suffix(b"\r\n")?;
        let open = text.iter().position(|byte| *byte == b'[')?;
        let close = text.iter().position(|byte| *byte == b'"')?.checked_sub(2)?;
        let origin = str::from_utf8(text.get(open + 1..close)?).ok()?;
        let (database, client) = match origin.split_once(' ') {
            Some((name, client)) => (Some(name.trim_start_matches("db").parse().ok()?), client),
            None => (None, origin),
        };
        let mut rest = &text[close + 1..];
        let mut words = Vec::new();
        while let Some(after) = rest.strip_prefix(b" ") {
            rest = after;
            words.push(unquote(&mut rest)?);
        }
        rest.is_empty().then(|| Self {
            database,
            client: client.into(),
            words,
        })
    }

    /// Whether it is this command.
    pub(super) fn is(&self, name: &str) -> bool {
        self.words
            .first()
            .is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()))
    }

    /// Whether it is `EXISTS` with a name that `is_wanted` accepts.
    pub(super) fn checks_name(&self, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        self.is("exists") && self.words.get(1).is_some_and(|name| is_wanted(name))
    }

    /// Returns what the command does to a database; `None` if it changes nothing there.
    pub(super) fn write(&self, database: u32) -> Option<Write> {
        let words: Vec<&[u8]> = self.words.iter().map(Vec::as_slice).collect();
        let name = *words.first()?;
        let Some(spec) = lookup(name) else {
            let is_read = READS
                .split(' ')
                .any(|it| name.eq_ignore_ascii_case(it.as_bytes()));
            return (!is_read).then_some(Write::Unnamed(
                "the source runs commands whose keys are unknown",
            ));
        };
        let is_selected = self.database.is_none_or(|it| it == database);
        match spec.id {
            CommandId::FlushAll => Some(Write::Flush),
            // A transaction can select any database.
            CommandId::Exec => Some(Write::Unnamed(
                "MONITOR does not show the keys of transactions",
            )),
            CommandId::SlaveOf => Some(Write::Unnamed("the source has changed its master")),
            _ if !is_selected || !spec.is_write() => None,
            CommandId::FlushDb => Some(Write::Flush),
            _ if spec.keys.is_empty() || !spec.accepts(words.len()) => Some(Write::Unnamed(
                "the source runs commands that do not name their keys",
            )),
            _ => Some(Write::Keys(
                spec.keys_in(&words).map(<[u8]>::to_vec).collect(),
            )),
        }
    }
}

/// Removes a word from the front of `text`. An empty one has no quotes.
fn unquote(text: &mut &[u8]) -> Option<Bytes> {
    let mut word = Vec::new();
    if text.first() != Some(&b'"') {
        return Some(word);
    }
    text.split_off_first();
    loop {
        let byte = match *text.split_off_first()? {
            b'"' => return Some(word),
            b'\\' => match *text.split_off_first()? {
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'a' => 7,
                b'b' => 8,
                b'x' => u8::from_str_radix(str::from_utf8(text.split_off(..2)?).ok()?, 16).ok()?,
                other => other,
            },
            other => other,
        };
        word.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use super::{Line, Write};

    fn write(origin: &str, command: &str) -> Option<Write> {
        let text = format!("+1.5 [{origin}] {command}\r\n");
        let line = Line::parse(text.as_bytes()).expect("a line");
        assert_eq!(line.client, b"10.0.0.1:7");
        line.write(2)
    }

    fn keys(names: &[&[u8]]) -> Write {
        Write::Keys(names.iter().map(|it| it.to_vec()).collect())
    }

    #[test]
    fn names_are_read_in_the_forms_of_all_versions() {
        for origin in ["2 10.0.0.1:7", "db2 10.0.0.1:7", "10.0.0.1:7"] {
            let command = r#""MSET" "a\x00\"\\ ]\n"   "v" "b" "#;
            assert_eq!(
                write(origin, command),
                Some(keys(&[b"a\0\"\\ ]\n", b"", b"b"]))
            );
        }
    }

    #[test]
    fn reads_and_other_databases_are_no_changes() {
        assert_eq!(write("2 10.0.0.1:7", r#""get" "k""#), None);
        assert_eq!(write("2 10.0.0.1:7", r#""scanx" "hash" "#), None);
        assert_eq!(write("1 10.0.0.1:7", r#""set" "k" "v""#), None);
        assert_eq!(write("1 10.0.0.1:7", r#""flushdb""#), None);
    }

    #[test]
    fn a_write_without_names_concerns_all_keys() {
        assert_eq!(write("1 10.0.0.1:7", r#""flushall""#), Some(Write::Flush));
        for command in [
            r#""exec""#,
            r#""pkpatternmatchdel" "*""#,
            r#""slotsdel" "1""#,
        ] {
            let write = write("2 10.0.0.1:7", command);
            assert!(matches!(write, Some(Write::Unnamed(_))), "{command}");
        }
    }

    #[test]
    fn a_damaged_line_is_refused() {
        for text in [
            "+OK\r\n",
            "+1.5 [0 a:1] \"set\" \"k\r\n",
            "+1.5 [0 a:1] \"set\"+OK\r\n",
        ] {
            assert!(Line::parse(text.as_bytes()).is_none(), "{text}");
        }
    }
}
