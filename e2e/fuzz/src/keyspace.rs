//! A database in memory with two writers. It produces seeds, and runs commands on the objects that a target decoded.

use std::collections::BTreeMap;
use tandem_execute::{Env, execute};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{
    Context, DecodeError, Dot, Draft, Effect, EffectReader, EffectWriter, Object, Objects, Origin,
    OriginIndex, Origins, Stamp, VersionVector,
};
use tandem_proto::{Epoch, Protocol, Reply, ServerId, Value, command, value, words};

pub(crate) const KEY: &[u8] = b"k";
const WALL_MS: u64 = 1_700_000_000_000;

/// Command sequences that build a value of each type in [`KEY`].
pub(crate) const EXAMPLES: &[&[&str]] = &[
    &["SET k hello PX 5000", "APPEND k !"],
    &["INCRBY k 5", "DECR k", "EXPIRE k 9"],
    &["INCRBYFLOAT k 1.5", "DEL k", "INCR k"],
    &["HSET k a 1 b 2", "HINCRBY k c 3", "HDEL k a"],
    &["HSET k a 1 b 2", "HPEXPIRE k 900 FIELDS 1 a"],
    &["SADD k a b 7", "SREM k b"],
    &["ZADD k 1.5 a -inf b 3 c", "ZINCRBY k 2 a"],
    &["RPUSH k a b", "LPUSH k c", "LINSERT k AFTER a d", "LPOP k"],
    &[
        "JSON.SET k $ '{\"a\":[1,\"b\"]}'",
        "JSON.NUMINCRBY k $.a[0] 2",
        "JSON.ARRAPPEND k $.a {}",
    ],
    &["BF.RESERVE k 0.1 2", "BF.MADD k a b c"],
    &[
        "XADD k 1-5 f v",
        "XADD k 900-1 g w",
        "XGROUP CREATE k g 0",
        "XREADGROUP GROUP g c STREAMS k >",
        "XACK k g 1-5",
    ],
];

pub(crate) struct Keyspace {
    pub(crate) objects: BTreeMap<Vec<u8>, Object>,
    pub(crate) origins: Origins,
    /// Effects of the commands that have run, one entry for each record.
    pub(crate) records: Vec<Vec<u8>>,
    /// Last sequence of each writer.
    sequences: [u64; 2],
}

impl Objects for Keyspace {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.objects.get(key)
    }
}

impl Keyspace {
    pub(crate) fn new() -> Self {
        let mut origins = Origins::default();
        for server_id in [1, 2] {
            origins.intern(Origin {
                server_id: ServerId(server_id),
                epoch: Epoch(1),
                incarnation: 42,
            });
        }
        Self {
            objects: BTreeMap::new(),
            origins,
            records: Vec::new(),
            sequences: [0; 2],
        }
    }

    /// Creates a keyspace and runs inline commands on it, which must succeed.
    pub(crate) fn after(lines: &[&str]) -> Self {
        let mut keyspace = Self::new();
        for line in lines {
            let args = split(line).unwrap();
            let reply = keyspace.run(&args.iter().map(Vec::as_slice).collect::<Vec<_>>());
            assert_eq!(reply.as_error(), None, "{line}");
        }
        keyspace
    }

    /// Runs a command as the first writer.
    pub(crate) fn run(&mut self, args: &[&[u8]]) -> Value {
        let (writer, now) = (OriginIndex(0), self.now());
        let mut env = Env {
            now,
            wall_ms: WALL_MS,
            concurrency: tandem_merge::Concurrency::Always,
            writer: 1,
            style: tandem_execute::Style::USUAL,
            random: &mut || 0,
        };
        let (mut encoded, mut effects) = (Vec::new(), EffectWriter::default());
        let mut draft = Draft::new(&*self, &self.origins, Some(writer), now);
        let mut reply = Reply::new(&mut encoded, Protocol::Resp2);
        let spec = command::lookup(args[0]).unwrap();
        execute(spec, args, &mut draft, &mut env, &mut reply);
        draft.finish(&mut effects);
        if !effects.is_empty() {
            self.apply(writer, now, effects.bytes()).unwrap();
            self.records.push(effects.bytes().to_vec());
        }
        let (reply, length) = value::decode(&encoded).unwrap().unwrap();
        assert_eq!(length, encoded.len(), "a command has exactly one reply");
        reply
    }

    pub(crate) fn now(&self) -> Stamp {
        stamp_of_ms(WALL_MS) + self.sequences[0]
    }

    /// Applies the next record of a writer that has not seen the writes of the other one. Flushes and copies are
    /// skipped, because the store applies those.
    pub(crate) fn apply(
        &mut self,
        origin: OriginIndex,
        stamp: Stamp,
        effects: &[u8],
    ) -> Result<(), DecodeError> {
        self.sequences[origin.at()] += 1;
        let sequence = self.sequences[origin.at()];
        let context = Context::Of {
            vector: &VersionVector::new(),
            origin,
            before: sequence,
        };
        let mut reader = EffectReader::new(effects);
        while let Some(effect) = reader.next_effect()? {
            let is_copy = matches!(effect, Effect::Copy { .. });
            let Some(key) = effect.key().filter(|_| !is_copy) else {
                continue;
            };
            let entry = self.objects.entry(key.to_vec());
            let object = entry.or_insert_with(|| Object::new(key));
            let dot = Dot { origin, sequence };
            object.apply(&effect, dot, stamp, context, &self.origins)?;
        }
        Ok(())
    }

    /// Translates the origins of a decoded object: only the two writers are known.
    pub(crate) fn known(origin: OriginIndex) -> Option<OriginIndex> {
        (origin.at() < 2).then_some(origin)
    }
}

/// Splits an inline command. Returns `None` if its quotes are unbalanced.
pub(crate) fn split(line: &str) -> Option<Vec<Vec<u8>>> {
    let mut args = Vec::new();
    words::split(line.as_bytes(), |word| args.push(word.to_vec())).ok()?;
    Some(args)
}

/// Returns the bytes that `write` appends.
pub(crate) fn encoded(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

/// Checks that an object decodes from its own encoding, and that the result encodes to the same bytes.
pub(crate) fn check_round_trip(object: &Object) {
    let state = encoded(|out| object.encode(out));
    let again = Object::decode(object.key(), &state, &Some).unwrap();
    assert_eq!(encoded(|out| again.encode(out)), state);
}
