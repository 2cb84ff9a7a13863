//! One database at one instance, in memory: a reference implementation that combines history, objects and log.
//!
//! The tests of `merge` and `execute` use it. The store does the same with stripes, files and locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
mod upkeep;

use tandem_merge::context::Context;
use tandem_merge::draft::{Draft, Objects};
use tandem_merge::effect::{Effect, EffectReader, EffectWriter, Kind, Watermarks};
use tandem_merge::history::{Admission, Expired, History, Refused, Sweep};
use tandem_merge::object::{Object, merge_objects};
use tandem_merge::origin::{Dot, Epoch, Origin, OriginIndex, Origins, ServerId};
use tandem_merge::overruled::{Arrival, Found, Search, compare_states};
use tandem_merge::record::RecordHeader;
use tandem_merge::rules::{Rule, off};
use tandem_merge::stamp::{Clock, Stamp};
use tandem_merge::vv::{Row, VersionVector};

/// A record with full origins instead of indexes, so that it means the same at every site.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The writer of the record.
    pub origin: Origin,
    /// Number of the record within its origin.
    pub sequence: u64,
    /// Time of the write.
    pub stamp: Stamp,
    /// Rows of the context that have changed since the origin's previous record.
    pub gains: Vec<(Origin, Row)>,
    /// Whether `gains` is the whole context.
    pub whole: bool,
    /// Whether the writer held all that any instance of its group holds.
    pub settled: bool,
    /// Earlier origins of the group that this record closes.
    pub closes: Vec<Origin>,
    /// Encoded effects.
    pub effects: Vec<u8>,
}

/// A version vector with full origins instead of indexes.
pub type Held = BTreeMap<Origin, Row>;

/// The commands of one record. They get the draft, and the stored objects for a flush.
pub type Commands<'c> = &'c mut dyn FnMut(&mut Draft<'_>, &BTreeMap<Vec<u8>, Object>);

/// One key as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// Its type.
    pub kind: Kind,
    /// Values by element name, or by index for a list.
    pub elements: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Its deadline.
    pub deadline: Option<Stamp>,
}

/// History and objects: the state that a full resync transfers and replaces.
#[derive(Debug, Clone, Default)]
pub struct Data {
    /// The records held.
    pub history: History,
    /// Objects by key.
    pub objects: BTreeMap<Vec<u8>, Object>,
}

impl Objects for Data {
    fn object(&self, key: &[u8]) -> Option<&Object> {
        self.objects.object(key)
    }

    fn is_confirmed(&self, dot: Dot) -> bool {
        self.history.is_confirmed(dot)
    }
}

impl Data {
    /// Skips, applies or refuses a record. Returns whether it was applied. Adds its conflicts to `found`.
    pub fn apply(
        &mut self,
        record: &Record,
        own: Option<OriginIndex>,
        found: &mut Found,
    ) -> Result<bool, Refused> {
        let header = self.header(record);
        if self.history.admit(&header, own)? == Admission::Skip {
            return Ok(false);
        }
        let dot = Dot {
            origin: header.origin,
            sequence: header.sequence,
        };
        let context = self.history.context(&header);
        let origins = &self.history.origins;
        let arrival = Arrival {
            dot,
            stamp: header.stamp,
            context,
            replayed: None,
        };
        apply_effects(&mut self.objects, &record.effects, arrival, origins, found);
        self.history.note(&header);
        Ok(true)
    }

    fn header(&mut self, record: &Record) -> RecordHeader {
        let mut intern = |origin: Origin| self.history.origins.intern(origin);
        RecordHeader {
            merge_step: Vec::new(),
            origin: intern(record.origin),
            sequence: record.sequence,
            stamp: record.stamp,
            gains: record
                .gains
                .iter()
                .map(|(o, row)| (intern(*o), row.clone()))
                .collect(),
            whole: record.whole,
            settled: record.settled,
            closes: record.closes.clone(),
        }
    }

    /// Returns the version vector with full origins.
    pub fn held(&self) -> Held {
        self.named(&self.history.vv)
    }

    fn named(&self, vector: &VersionVector) -> Held {
        vector
            .rows()
            .map(|(origin, row)| (self.history.named(origin), row.clone()))
            .collect()
    }
}

/// Applies the effects of a record, and adds its conflicts to `found`.
fn apply_effects(
    objects: &mut BTreeMap<Vec<u8>, Object>,
    effects: &[u8],
    record: Arrival<'_>,
    origins: &Origins,
    found: &mut Found,
) {
    let apply = |object: &mut Object, effect: &Effect<'_>| {
        object.apply(effect, record.dot, record.stamp, record.context, origins)
    };
    let mut search = Search::new(record, effects, found);
    let mut reader = EffectReader::new(effects);
    while let Some(effect) = reader.next_effect().expect("effects of a draft decode") {
        let Some(key) = effect.key() else {
            let parts = effect
                .watermarks()
                .by_key()
                .map(|part| part.expect("watermarks of a draft decode"));
            let parts: BTreeMap<&[u8], Watermarks<'_>> = parts.collect();
            objects.retain(|key, object| {
                let watermarks = parts.get(&key[..]).copied().unwrap_or_default();
                apply(object, &Effect::Flush { watermarks }).expect("effects of a draft apply");
                !object.is_void()
            });
            continue;
        };
        let object = objects
            .entry(key.to_vec())
            .or_insert_with(|| Object::new(key));
        search.before(|| Some(&*object), &effect, &reader, origins);
        let rivals = apply(object, &effect).expect("effects of a draft apply");
        search.after(|| Some(&*object), rivals, &reader, origins);
        if object.is_void() {
            objects.remove(key);
        }
    }
}

/// One database at one instance.
#[derive(Debug, Clone)]
pub struct Site {
    /// Server id of the group.
    pub server_id: ServerId,
    /// Epoch of the group.
    pub epoch: Epoch,
    /// Server ids of all groups that write to the data set.
    pub members: Vec<ServerId>,
    /// History and objects.
    pub data: Data,
    /// Records that can be served, oldest first.
    pub log: Vec<Arc<Record>>,
    /// The source of local stamps. Survives a crash.
    pub clock: Clock,
    /// The local origin, once it has written.
    pub own: Option<OriginIndex>,
    /// All origins under which this instance has written. Survives a crash.
    pub lives: Vec<Origin>,
    /// The overruled writes that this instance has found. Survives a crash.
    pub overruled: Found,
    disk: (Data, Vec<Arc<Record>>),
}

impl Site {
    /// Creates an empty instance.
    pub fn new(server_id: u32, members: &[u32]) -> Self {
        Self {
            server_id: ServerId(server_id),
            epoch: Epoch::NONE,
            members: members.iter().copied().map(ServerId).collect(),
            data: Data::default(),
            log: Vec::new(),
            clock: Clock::default(),
            own: None,
            lives: Vec::new(),
            overruled: Found::default(),
            disk: (Data::default(), Vec::new()),
        }
    }

    /// Lets its writes name generations, as once the level has risen (rule 24).
    #[must_use]
    pub fn with_generations(mut self) -> Self {
        self.data.history.origins.admit_generations();
        self.sync();
        self
    }

    /// Returns the local origin.
    pub fn origin(&self) -> Option<Origin> {
        self.own.map(|own| self.data.history.named(own))
    }

    // -- writing -----------------------------------------------------------------------------------

    /// Runs commands on a draft and commits their changes as one record. Returns `None` if they change nothing. Without
    /// commands, writes a heartbeat. `draw` supplies the incarnation of a new origin.
    pub fn write(
        &mut self,
        now: Stamp,
        draw: &mut dyn FnMut() -> u64,
        commands: Option<Commands<'_>>,
        settled: bool,
        closes: &[Origin],
    ) -> Option<Arc<Record>> {
        self.find_complete();
        let origin = self.next_origin(draw);
        let stamp = self.clock.tick(now);
        let known = Some(self.data.history.origins.intern(origin));
        let mut out = EffectWriter::default();
        if let Some(commands) = commands {
            let Data {
                history, objects, ..
            } = &self.data;
            let mut draft = Draft::new(&self.data, &history.origins, known, stamp);
            commands(&mut draft, objects);
            draft.finish(&mut out);
            if out.is_empty() {
                return None;
            }
        }
        Some(self.commit(origin, stamp, out.bytes(), settled, closes))
    }

    /// Returns the origin of the next write.
    pub fn next_origin(&self, draw: &mut dyn FnMut() -> u64) -> Origin {
        self.origin().unwrap_or_else(|| Origin {
            server_id: self.server_id,
            epoch: self.epoch,
            incarnation: if off(Rule::Incarnation) { 0 } else { draw() },
        })
    }

    /// Commits effects as the next record of an origin: applies and logs it.
    pub fn commit(
        &mut self,
        origin: Origin,
        stamp: Stamp,
        effects: &[u8],
        settled: bool,
        closes: &[Origin],
    ) -> Arc<Record> {
        let history = &mut self.data.history;
        let own = history.origins.intern(origin);
        if self.own.is_none() {
            self.own = Some(own);
            self.lives.push(origin);
        }
        history.skip_lost();
        history.find_complete(self.own, Some(&self.members));
        let sequence = history.vv.high(own) + 1;
        let (gains, whole) = history.own_gains(own);
        let gains = gains
            .into_iter()
            .map(|(o, row)| (history.named(o), row))
            .collect();
        let arrival = Arrival {
            dot: Dot {
                origin: own,
                sequence,
            },
            stamp,
            context: Context::Everything,
            replayed: None,
        };
        apply_effects(
            &mut self.data.objects,
            effects,
            arrival,
            &history.origins,
            &mut self.overruled,
        );
        history.note_own(own, sequence, stamp, settled, closes);
        let record = Record {
            origin,
            sequence,
            stamp,
            gains,
            whole,
            settled,
            closes: closes.to_vec(),
            effects: effects.to_vec(),
        };
        let record = Arc::new(record);
        self.log.push(Arc::clone(&record));
        record
    }

    /// Recomputes which origins are complete.
    fn find_complete(&mut self) {
        let Self {
            data, own, members, ..
        } = self;
        data.history.find_complete(*own, Some(members));
    }

    // -- receiving and sending ---------------------------------------------------------------------

    /// Skips, applies or refuses a record (rules 4, 5 and 8). Returns whether it was applied.
    pub fn apply(&mut self, record: &Arc<Record>) -> Result<bool, Refused> {
        self.find_complete();
        let applied = self.data.apply(record, self.own, &mut self.overruled)?;
        if applied {
            self.log.push(Arc::clone(record));
        }
        Ok(applied)
    }

    /// Returns the logged records that the receiver lacks, or `None` if it needs a full resync (rule 5).
    pub fn serve(&self, receiver: &Held) -> Option<Vec<Arc<Record>>> {
        let high = |origin: &Origin| receiver.get(origin).map_or(0, |row| row.high);
        let history = &self.data.history;
        let below = history
            .base
            .rows()
            .any(|(o, row)| row.high > high(&history.named(o)));
        if below {
            return None;
        }
        let lacks = |record: &&Arc<Record>| record.sequence > high(&record.origin);
        Some(self.log.iter().filter(lacks).cloned().collect())
    }

    /// Drops the whole log. Does nothing while there are holes.
    pub fn purge(&mut self) {
        if self.data.history.purge_all() {
            self.log.clear();
        }
    }

    // -- states ------------------------------------------------------------------------------------

    /// Whether this instance may merge the source's state (rule 7).
    pub fn may_take(&mut self, source: &Self) -> bool {
        let theirs = self.data.history.adopt(&source.data.history);
        self.data.history.may_take(&theirs.vv)
    }

    /// Returns the local state merged with that of `source`, without switching to it.
    pub fn side_tree(&mut self, source: &Self) -> Data {
        let live = &mut self.data.history;
        let theirs = live.adopt(&source.data.history);
        let mut side = Data {
            history: live.clone(),
            objects: self.data.objects.clone(),
        };
        let table = &source.data.history.origins;
        let map = |index: OriginIndex| live.origins.get(&table.origin(index)?);
        let keys: BTreeSet<&Vec<u8>> = source
            .data
            .objects
            .keys()
            .chain(self.data.objects.keys())
            .collect();
        for key in keys {
            let other = source.data.objects.get(key).map(|object| {
                let mut state = Vec::new();
                object.encode(&mut state);
                Object::decode(key, &state, &map).expect("an encoded object decodes")
            });
            let mine = side.objects.remove(key);
            compare_states(
                mine.as_ref(),
                &live.vv,
                other.as_ref(),
                &theirs.vv,
                &live.origins,
                &mut self.overruled,
            );
            if let Some(merged) = merge_objects(mine, &live.vv, other, &theirs.vv, &live.origins) {
                side.objects.insert(key.clone(), merged);
            }
        }
        side.history.join_state(&source.data.history);
        side
    }

    /// Catches a side tree up from the local log and switches to it.
    pub fn switch(&mut self, mut side: Data) -> Result<(), Refused> {
        side.history.origins.clone_from(&self.data.history.origins);
        for record in &self.log {
            side.apply(record, None, &mut self.overruled)?;
        }
        self.data.history.switch(side.history, self.own)?;
        self.data.objects = side.objects;
        let history = &self.data.history;
        self.log.retain(|record| {
            let origin = history.origins.get(&record.origin);
            record.sequence > origin.map_or(0, |origin| history.base.high(origin))
        });
        Ok(())
    }

    /// Advances to the source's version vector without its data. The difference becomes a hole.
    pub fn start_from_now(&mut self, source: &Self) {
        self.data.history.start_from_now(&source.data.history);
    }

    /// Declares a record lost.
    pub fn declare_lost(&mut self, origin: Origin, sequence: u64) {
        let origin = self.data.history.origins.intern(origin);
        self.data.history.declare_lost(Dot { origin, sequence });
    }

    // -- garbage collection ------------------------------------------------------------------------

    /// Drops dead contributions that can no longer grow (rule 9). Writes no record.
    pub fn drop_dead(&mut self) {
        let Self {
            data: Data {
                history, objects, ..
            },
            own,
            members,
            ..
        } = self;
        objects.retain(|_, object| {
            object.drop_dead(&|origin, by| history.may_drop(origin, by, *own, members));
            !object.is_void()
        });
    }

    /// Returns the keys to sweep: those whose expiry all members have confirmed (rule 11), and those without content.
    pub fn due(&self, now: Stamp) -> Vec<Vec<u8>> {
        let Data {
            history, objects, ..
        } = &self.data;
        let sweep = Sweep::new(history, self.own, self.server_id, &self.members, &|_| false);
        let is_due = |object: &Object| {
            let by: Vec<Dot> = object.deadline_dots().collect();
            let key = Expired {
                end: object.deadline(),
                by: &by,
                is_only_here: false,
            };
            !(object.holds_content() || object.has_absence())
                || (key.end > 0 && key.end < now && sweep.may_remove(&key))
        };
        objects
            .iter()
            .filter(|(_, object)| is_due(object))
            .map(|(key, _)| key.clone())
            .collect()
    }

    // -- disk --------------------------------------------------------------------------------------

    /// Makes everything so far survive a crash.
    pub fn sync(&mut self) {
        self.disk = (self.data.clone(), self.log.clone());
    }

    /// Returns the data that survives a crash.
    pub fn synced(&self) -> &Data {
        &self.disk.0
    }

    /// Reverts to the synced state. The next write begins a new origin.
    pub fn crash(&mut self) {
        let lost: Vec<(Origin, u64)> = self
            .data
            .history
            .lost
            .iter()
            .map(|dot| (self.data.history.named(dot.origin), dot.sequence))
            .collect();
        (self.data, self.log) = self.disk.clone();
        for (origin, sequence) in lost {
            let origin = self.data.history.origins.intern(origin);
            self.data.history.lost.insert(Dot { origin, sequence });
        }
        self.own = None;
    }

    // -- reading -----------------------------------------------------------------------------------

    /// Returns the keys that are visible at `now`.
    pub fn visible(&self, now: Stamp) -> BTreeMap<Vec<u8>, Shown> {
        let origins = &self.data.history.origins;
        let show = |object: &Object| {
            let kind = object.kind(now, origins)?;
            let elements = object
                .elements(kind, now, origins)
                .enumerate()
                .map(|(index, (name, value))| match kind {
                    Kind::List => (index.to_be_bytes().to_vec(), value.into_owned()),
                    _ => (name.to_vec(), value.into_owned()),
                })
                .collect();
            Some(Shown {
                kind,
                elements,
                deadline: object.visible_deadline(now),
            })
        };
        let objects = self.data.objects.iter();
        objects
            .filter_map(|(key, object)| Some((key.clone(), show(object)?)))
            .collect()
    }
}
