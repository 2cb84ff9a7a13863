//! Random effects on one key.

use crate::random::Random;
use tandem_merge::{
    CellId, Context, Dot, Effect, Kind, NEVER, Number, Object, Observed, Origin, OriginIndex,
    Origins, Row, VersionVector, Watermark, Watermarks,
};
use tandem_proto::{Epoch, ServerId};

/// Three writers and their last sequences.
pub(crate) struct Table {
    pub(crate) origins: Origins,
    next: [u64; 3],
    stamp: u64,
}

impl Table {
    pub(crate) fn new() -> Self {
        let mut origins = Origins::default();
        // The origins do not sort in the order of their indexes.
        for (server_id, incarnation) in [(2, 7), (1, 9), (2, 3)] {
            origins.intern(Origin {
                server_id: ServerId(server_id),
                epoch: Epoch::NONE,
                incarnation,
            });
        }
        Self {
            origins,
            next: [0; 3],
            stamp: 10,
        }
    }

    /// Returns dot and stamp for the next record of a random origin.
    pub(crate) fn next(&mut self, random: &mut Random) -> (Dot, u64) {
        let who = random.below(3);
        self.next[who] += 1;
        self.stamp += random.between(0, 9) as u64;
        let origin = OriginIndex(who as u32);
        (
            Dot {
                origin,
                sequence: self.next[who],
            },
            self.stamp,
        )
    }

    /// Returns a random causal context.
    pub(crate) fn vector(&self, random: &mut Random) -> VersionVector {
        let mut out = VersionVector::new();
        for (who, next) in self.next.iter().enumerate() {
            let high = random.between(0, *next as i64) as u64;
            let mut row = Row {
                high,
                holes: Vec::new(),
            };
            if high > 1 && random.chance(0.2) {
                row.holes.push((high - 1, high - 1));
            }
            out.set_row(OriginIndex(who as u32), row);
        }
        out
    }
}

/// An effect that owns its bytes.
#[derive(Debug, Clone)]
pub(crate) struct OwnedEffect {
    op: u8,
    pub(crate) key: Vec<u8>,
    kind: Kind,
    element: Vec<u8>,
    value: Vec<u8>,
    /// The value of the type or the TTL, if it names generations.
    head: Vec<u8>,
    number: u64,
    sum: Number,
    watermarks: Vec<u8>,
}

impl OwnedEffect {
    fn plain(op: u8, key: &[u8]) -> Self {
        Self {
            op,
            key: key.to_vec(),
            kind: Kind::String,
            element: Vec::new(),
            value: Vec::new(),
            head: Vec::new(),
            number: NEVER,
            sum: Number::Int(0),
            watermarks: Vec::new(),
        }
    }

    pub(crate) fn set(key: &[u8], value: &[u8], deadline: u64) -> Self {
        Self {
            value: value.to_vec(),
            number: deadline,
            ..Self::plain(9, key)
        }
    }

    pub(crate) fn born(key: &[u8]) -> Self {
        Self::plain(4, key)
    }

    pub(crate) fn add(key: &[u8], start: u64, sum: Number) -> Self {
        Self {
            number: start,
            sum,
            ..Self::plain(8, key)
        }
    }

    pub(crate) fn field(key: &[u8], name: &[u8], value: &[u8]) -> Self {
        let (element, value) = (name.to_vec(), value.to_vec());
        Self {
            kind: Kind::Hash,
            element,
            value,
            ..Self::plain(6, key)
        }
    }

    pub(crate) fn hash(key: &[u8]) -> Self {
        Self {
            kind: Kind::Hash,
            ..Self::born(key)
        }
    }

    /// Returns a write to a counter or a small hash, or one of its type, TTL or absence that names generations.
    pub(crate) fn named(random: &mut Random, is_hash: bool) -> Self {
        let mut generation = || random.pick(&[5u64, 5, 5, 12, 30]).to_le_bytes();
        let (one, other) = (generation(), generation());
        let deadline = random.pick(&[30, 50, 150, NEVER]);
        let kind = if is_hash { Kind::Hash } else { Kind::String };
        let (op, value) = match random.below(10) {
            // The roles of a creation by parts and of a replacement.
            0 | 1 => (4, [&one[..], &[random.pick(&[1, 1, 2])]].concat()),
            // A creation by parts that has observed a deadline, this long after the time of its write.
            2 => (4, [&one[..], &[17, 30], &20u64.to_le_bytes()].concat()),
            3 | 4 => (
                5,
                [
                    deadline.to_le_bytes(),
                    [0; 8],
                    one.min(other),
                    one.max(other),
                ]
                .concat(),
            ),
            5 if random.chance(0.4) => (10, [&one[..], &[3]].concat()),
            6 if random.chance(0.4) => (random.pick(&[1, 11]), Vec::new()),
            _ if is_hash => return Self::field(b"key", random.pick(&[b"a", b"b"]), b"1"),
            _ => {
                return Self::add(
                    b"key",
                    random.pick(&[0, 1]),
                    Number::Int(random.between(-9, 300)),
                );
            }
        };
        Self {
            kind,
            head: value,
            ..Self::plain(op, b"key")
        }
    }

    /// Returns a random effect. Most removals carry the watermarks that the object calls for.
    pub(crate) fn random(random: &mut Random, table: &mut Table, object: &Object) -> Self {
        let strings = random.chance(0.6);
        let op = random.below(10) as u8;
        let kind = if strings {
            Kind::String
        } else {
            random.pick(&[Kind::String, Kind::Hash, Kind::Set, Kind::Zset])
        };
        let element = match kind {
            Kind::String => Vec::new(),
            _ => random.pick(&["", "a", "b"]).as_bytes().to_vec(),
        };
        let value = match kind {
            Kind::Set => Vec::new(),
            Kind::Zset => (random.below(9) as f64).to_le_bytes().to_vec(),
            _ => random
                .pick(&["1", "22", "word", "2.5", ""])
                .as_bytes()
                .to_vec(),
        };
        let number = match op {
            2 | 5 | 9 if random.chance(0.5) => random.between(1, 150) as u64,
            8 => {
                let start = table.next.iter().min().copied().unwrap_or_default();
                if random.chance(0.5) {
                    0
                } else {
                    random.between(1, 1 + start as i64) as u64
                }
            }
            _ => NEVER,
        };
        let sum = if random.chance(0.7) {
            Number::Int(random.between(-9, 9))
        } else {
            Number::Float(random.between(-9, 9) as f64 / 2.0)
        };
        let mut owned = Self {
            kind,
            element,
            value,
            number,
            sum,
            ..Self::plain(op, b"key")
        };
        owned.watermarks = owned.random_watermarks(random, table, object);
        owned
    }

    fn random_watermarks(&self, random: &mut Random, table: &Table, object: &Object) -> Vec<u8> {
        let mut out = Vec::new();
        if random.chance(0.2) {
            return out;
        }
        let expired = tandem_merge::Hidden::up_to(self.number);
        let scope = match self.op {
            0 | 1 | 9 => Observed::All,
            2 => Observed::Hidden(&expired),
            3 => Observed::OtherThan(self.kind),
            _ => Observed::Element(self.kind, &self.element),
        };
        object.observed_watermarks(scope, self.op == 0, &table.origins, &mut out);
        if random.chance(0.1) {
            let key = if self.op == 0 { &self.key[..] } else { &[] };
            let origin = Origin {
                server_id: ServerId(1),
                epoch: Epoch::NONE,
                incarnation: random.pick(&[9, 5]),
            };
            let start = random.between(1, 3) as u64;
            let watermark = Watermark {
                origin,
                start,
                sequence: start + 1,
                sum: self.sum,
            };
            let cell = CellId::Element(self.kind, &self.element);
            Watermarks::encode_cell(key, &cell, &[watermark], &mut out);
        }
        out
    }

    /// Applies the effect as the next record of a random origin that has seen everything, and returns its stamp.
    pub(crate) fn apply_next(
        &self,
        object: &mut Object,
        table: &mut Table,
        random: &mut Random,
    ) -> u64 {
        let (dot, stamp) = table.next(random);
        let context = Context::Everything;
        self.with(|effect| object.apply(effect, dot, stamp, context, &table.origins))
            .unwrap();
        stamp
    }

    pub(crate) fn with<T>(&self, each: impl FnOnce(&Effect<'_>) -> T) -> T {
        let Self {
            op,
            key,
            kind,
            element,
            value,
            head,
            number,
            sum,
            watermarks,
        } = self;
        let (kind, start, deadline, sum) = (*kind, *number, *number, *sum);
        let watermarks = Watermarks(watermarks);
        let element_cell = CellId::Element(kind, element);
        let end = deadline.to_le_bytes();
        let none = Watermarks::default();
        each(&match op {
            0 => Effect::Flush { watermarks },
            1 => Effect::Clear { key, watermarks },
            2 => Effect::Expire {
                key,
                end: *number,
                watermarks,
            },
            3 => Effect::Others {
                key,
                kind,
                watermarks,
            },
            4 => Effect::Put {
                key,
                cell: CellId::Type(kind),
                value: head,
                watermarks: none,
            },
            5 => Effect::Put {
                key,
                cell: CellId::Ttl,
                value: if head.is_empty() { &end } else { head },
                watermarks: none,
            },
            6 => Effect::Put {
                key,
                cell: element_cell,
                value,
                watermarks,
            },
            7 => Effect::Remove {
                key,
                cell: element_cell,
                watermarks,
            },
            8 => {
                let start = if start == NEVER { 0 } else { start };
                let kind = if kind == Kind::Set { Kind::Hash } else { kind };
                Effect::Add {
                    key,
                    kind,
                    element,
                    start,
                    sum,
                }
            }
            10 => Effect::Put {
                key,
                cell: CellId::Absence,
                value: head,
                watermarks: none,
            },
            11 => Effect::Remove {
                key,
                cell: CellId::Absence,
                watermarks: none,
            },
            _ => Effect::SetString {
                key,
                value,
                deadline,
                generation: 0,
                watermarks,
            },
        })
    }
}
