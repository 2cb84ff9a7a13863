//! Finds the values that a name holds in Pika, and maps them to keys.
//!
//! `TYPE` is not enough. In Pika 3, a name can hold one value of each type, and `TYPE` reports only the first and
//! never a stream. Pika 4 calls a stream `streams`, gives it a `PTTL` of 0, and keeps the type of a deleted key.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use tandem_merge::Kind;
use tandem_proto::value::Value;

use crate::exchange::{Bytes, Request};

/// Pika's types, in the order in which `TYPE` and `TTL` look for a name.
pub(super) const KINDS: [Kind; 6] = [
    Kind::String,
    Kind::Hash,
    Kind::List,
    Kind::Zset,
    Kind::Set,
    Kind::Stream,
];
/// The commands that find the collections of a name without `PTYPE`.
const LENGTHS: [(Kind, &[u8]); 4] = [
    (Kind::Hash, b"HLEN"),
    (Kind::List, b"LLEN"),
    (Kind::Zset, b"ZCARD"),
    (Kind::Set, b"SCARD"),
];

/// A name that a client reads to announce a transaction without writes. `MONITOR` does not show what is in it.
pub(crate) const READING_MARKER: &[u8] = b"tandem-copy:reading";

/// The rule for a name with values of several types.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum SeveralTypes {
    /// Report the name as a key that cannot be copied
    #[default]
    Refuse,
    /// Keep the value that TYPE reports, and list the others
    KeepFirst,
    /// Keep the value that TYPE reports, and call the others NAME:TYPE
    Rename,
}

#[derive(Clone, Copy)]
pub(crate) struct Pika {
    version: [u32; 3],
    pub(crate) several_types: SeveralTypes,
    /// Whether it has `PTYPE`, which lists all types of a name.
    pub(super) lists_types: bool,
    pub(super) has_transactions: bool,
}

/// The value that a key stands for.
pub(super) struct Head<'k> {
    /// Its name in Pika.
    pub(super) name: &'k [u8],
    pub(super) kind: Kind,
    pub(super) expires_at_ms: Option<i64>,
}

/// The values of one name.
struct Values {
    /// In the order of [`KINDS`].
    kinds: Vec<Kind>,
    /// Pika reports only that of the first.
    expires_at_ms: Option<i64>,
}

/// The values of a Pika that have been seen, and that are not one key each.
#[derive(Default)]
pub(crate) struct Extras {
    /// The names that have had several types, with all but the first of those that they had last.
    pub(crate) shared: BTreeMap<Bytes, Vec<Kind>>,
    /// The keys in which Pika indexes the slots of Codis.
    pub(super) internal: BTreeSet<Bytes>,
}

/// Returns the key that [`SeveralTypes::Rename`] gives to a value.
pub(crate) fn renamed(name: &[u8], kind: Kind) -> Bytes {
    [name, b":", kind.name().as_bytes()].concat()
}

impl Pika {
    pub(super) fn new(version: &str, several_types: SeveralTypes) -> Self {
        let mut numbers = version.trim().split('.').map(|it| it.parse().unwrap_or(0));
        Self {
            version: std::array::from_fn(|_| numbers.next().unwrap_or(0)),
            several_types,
            lists_types: false,
            has_transactions: false,
        }
    }

    /// Whether it has several databases. Earlier versions accept `SELECT`, and ignore it.
    pub(crate) fn obeys_select(self) -> bool {
        self.version >= [3, 1, 0]
    }

    pub(super) fn has_streams(self) -> bool {
        self.version >= [3, 5, 3]
    }

    /// Whether only `XLEN` reveals a stream. Pika 4 must not be asked that about other types: its error has the name
    /// as it is, and a line break in that would end the reply.
    fn hides_streams(self) -> bool {
        self.has_streams() && !self.has_strict_types()
    }

    /// Whether a name has only one type, and a HyperLogLog is a type of its own.
    pub(crate) fn has_strict_types(self) -> bool {
        self.version >= [4, 0, 0]
    }

    /// Fails for a name that this version does not store intact.
    pub(crate) fn check_name(self, name: &[u8]) -> Result<()> {
        ensure!(
            self.version[..2] != [4, 0] || !name.contains(&0),
            "Pika 4.0 damages names that have a zero byte, and lists them shortened; give the key another name"
        );
        Ok(())
    }

    /// Returns the name and the type of the value that may have been renamed to `key`.
    fn original(self, key: &[u8]) -> Option<(&[u8], Kind)> {
        if self.several_types != SeveralTypes::Rename || self.has_strict_types() {
            return None;
        }
        KINDS[1..].iter().find_map(|kind| {
            let rest = key.strip_suffix(kind.name().as_bytes())?;
            Some((rest.strip_suffix(b":")?, *kind))
        })
    }

    /// Returns the keys that a change of this name can affect besides itself.
    pub(super) fn aliases(self, name: &[u8], extras: &Extras) -> Vec<Bytes> {
        if self.several_types != SeveralTypes::Rename || !extras.shared.contains_key(name) {
            return Vec::new();
        }
        KINDS[1..].iter().map(|kind| renamed(name, *kind)).collect()
    }

    /// Appends the commands whose replies [`Self::head`] takes.
    pub(super) fn ask_head(self, key: &[u8], request: &mut Request) {
        self.ask_values(key, request);
        if let Some((name, _)) = self.original(key) {
            self.ask_values(name, request);
        }
    }

    fn ask_values(self, name: &[u8], request: &mut Request) {
        request.push(&[if self.lists_types { b"PTYPE" } else { b"TYPE" }, name]);
        // The `PTTL` of Pika 3 looks at the types in another order.
        request.push(&[
            if self.has_strict_types() {
                b"PTTL"
            } else {
                b"TTL"
            },
            name,
        ]);
        if self.hides_streams() {
            request.push(&[b"XLEN", name]);
        }
        if !self.lists_types && !self.has_strict_types() {
            for (_, command) in LENGTHS {
                request.push(&[command, name]);
            }
        }
    }

    /// Returns the value of a key; `None` if it has none.
    pub(super) fn head<'k>(
        self,
        key: &'k [u8],
        replies: &[Value],
        extras: &mut Extras,
        now_ms: i64,
    ) -> Result<Option<Head<'k>>> {
        self.check_name(key)?;
        let original = self.original(key);
        let (own, further) =
            replies.split_at(replies.len() / (1 + usize::from(original.is_some())));
        let values = self.values(own, now_ms)?;
        extras.note(key, &values.kinds);
        if let Some((name, kind)) = original {
            let kinds = self.values(further, now_ms)?.kinds;
            extras.note(name, &kinds);
            if kinds.iter().skip(1).any(|it| *it == kind) {
                ensure!(
                    values.kinds.is_empty(),
                    "the {} of `{}` would get this name, which is taken; rename one of the two",
                    kind.name(),
                    name.escape_ascii()
                );
                return Ok(Some(Head {
                    name,
                    kind,
                    expires_at_ms: None,
                }));
            }
        }
        if values.kinds.len() > 1 && self.several_types == SeveralTypes::Refuse {
            let names: Vec<_> = values.kinds.iter().map(|kind| kind.name()).collect();
            bail!(
                "the name has several types ({}); choose a rule with --several-types",
                names.join(", ")
            );
        }
        Ok(values.kinds.first().map(|kind| Head {
            name: key,
            kind: *kind,
            expires_at_ms: values.expires_at_ms,
        }))
    }

    fn values(self, replies: &[Value], now_ms: i64) -> Result<Values> {
        let [types, ttl, rest @ ..] = replies else {
            bail!("a reply is missing");
        };
        let (entries, lengths) = rest.split_at(usize::from(self.hides_streams()));
        if let Some(text) = types.as_error().or(ttl.as_error()) {
            bail!("Pika replies: {text}");
        }
        let ttl = ttl
            .as_integer()
            .context("the expiry time is not a number")?;
        let types = types.as_elements().unwrap_or(std::slice::from_ref(types));
        let mut kinds = Vec::new();
        for name in types.iter().filter_map(Value::as_str) {
            match KINDS.iter().find(|kind| kind.name() == name) {
                Some(kind) => kinds.push(*kind),
                None if name == "streams" => kinds.push(Kind::Stream),
                None if name == "none" => {}
                None => bail!("the type `{name}` cannot be read"),
            }
        }
        // The lengths are errors for a missing stream, and for a key of another type.
        let is_filled = |length: &Value| length.as_integer() > Some(0);
        for ((kind, _), length) in LENGTHS.iter().zip(lengths) {
            if is_filled(length) && !kinds.contains(kind) {
                kinds.push(*kind);
            }
        }
        kinds.retain(|kind| ttl != -2 || *kind == Kind::Stream);
        let expires_at_ms = if ttl < 0 || matches!(kinds[..], [] | [Kind::Stream]) {
            None
        } else if self.has_strict_types() {
            Some(now_ms.saturating_add(ttl))
        } else {
            Some((now_ms / 1000).saturating_add(ttl).saturating_mul(1000))
        };
        if entries.iter().any(is_filled) {
            kinds.push(Kind::Stream);
        }
        kinds.sort_by_key(|kind| KINDS.iter().position(|it| it == kind));
        Ok(Values {
            kinds,
            expires_at_ms,
        })
    }
}

impl Extras {
    /// Returns the names that have had several types.
    pub(crate) fn shared_names(&self) -> Vec<Bytes> {
        self.shared.keys().cloned().collect()
    }

    fn note(&mut self, name: &[u8], kinds: &[Kind]) {
        if kinds.len() > 1 || self.shared.contains_key(name) {
            let others = kinds.iter().skip(1).copied();
            self.shared.insert(name.to_vec(), others.collect());
        }
    }
}
