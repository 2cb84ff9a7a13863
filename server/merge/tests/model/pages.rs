//! Compares a collection whose leaves are written, unloaded and read again with one that stays in memory. Checkpoints
//! write a copy while the collection changes; some of them fail, and some processes crash.

use crate::random::Random;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tandem_merge::{
    Context, Dot, Draft, Effect, EffectReader, EffectWriter, Kind, Number, Object, Origin,
    OriginIndex, Origins, PageId, Pages, Row, Side, VersionVector, Watermarks,
};
use tandem_proto::{Epoch, ServerId};

const KEY: &[u8] = b"key";
/// Later than all stamps.
const NOW: u64 = 1 << 40;

type Objects = BTreeMap<Vec<u8>, Object>;
type Leaves = Arc<Mutex<BTreeMap<PageId, Arc<[u8]>>>>;

struct World {
    kind: Kind,
    origins: Origins,
    sequence: u64,
    plain: Objects,
    paged: Objects,
    leaves: Leaves,
    pages: Arc<Pages>,
    last_page: u64,
    /// The stored state of the key, and the records since then.
    stored: Option<Vec<u8>>,
    log: Vec<(Vec<u8>, u64)>,
    /// The copy that a running checkpoint writes, and the number of logged records that it includes.
    copy: Option<(Object, usize)>,
}

fn apply(objects: &mut Objects, effects: &[u8], sequence: u64, origins: &Origins) {
    let dot = Dot {
        origin: OriginIndex(0),
        sequence,
    };
    let mut reader = EffectReader::new(effects);
    while let Some(effect) = reader.next_effect().unwrap() {
        let object = objects
            .entry(KEY.to_vec())
            .or_insert_with(|| Object::new(KEY));
        let context = Context::Everything;
        object
            .apply(&effect, dot, sequence, context, origins)
            .unwrap();
    }
}

impl World {
    fn new(kind: Kind) -> Self {
        let mut origins = Origins::default();
        origins.intern(Origin {
            server_id: ServerId(1),
            epoch: Epoch(1),
            incarnation: 1,
        });
        let leaves = Leaves::default();
        let read = Arc::clone(&leaves);
        Self {
            kind,
            origins,
            sequence: 0,
            plain: Objects::new(),
            paged: Objects::new(),
            pages: Pages::new(move |page, _| read.lock().unwrap().get(&page).cloned()),
            leaves,
            last_page: 0,
            stored: None,
            log: Vec::new(),
            copy: None,
        }
    }

    fn write(&mut self, random: &mut Random) {
        let mut draft = Draft::new(&self.paged, &self.origins, Some(OriginIndex(0)), NOW);
        let (act, count) = (random.below(20), random.pick(&[1, 3, 100]));
        for _ in 0..count {
            let name = random.below(3_000).to_string().into_bytes();
            let length = draft.element_count(KEY, Kind::List);
            match (self.kind, act) {
                (_, 0) => {
                    draft.delete(KEY);
                }
                (Kind::List, 1..8) => {
                    draft.push(KEY, Side::Right, &name);
                }
                (Kind::List, 8..12) => {
                    draft.push(KEY, Side::Left, &name);
                }
                (Kind::List, 12..15) => {
                    draft.insert(KEY, random.below(length + 1), &name).unwrap();
                }
                (Kind::List, _) => {
                    let at = random.below(length + 1);
                    draft.cut(KEY, at..at + 1);
                }
                (Kind::Hash, 1..3) => {
                    draft.add(KEY, Kind::Hash, &name, Number::Int(1)).unwrap();
                }
                (_, 1..14) => {
                    let value = (random.below(9) as f64).to_le_bytes();
                    let value = if self.kind == Kind::Hash {
                        &b"7"[..]
                    } else {
                        &value
                    };
                    draft.put(KEY, self.kind, &name, value);
                }
                _ => {
                    draft.remove(KEY, self.kind, &name);
                }
            }
        }
        let mut effects = EffectWriter::default();
        draft.finish(&mut effects);
        let effects = effects.bytes().to_vec();
        self.sequence += 1;
        for objects in [&mut self.plain, &mut self.paged] {
            apply(objects, &effects, self.sequence, &self.origins);
        }
        self.log.push((effects, self.sequence));
    }

    /// Loads the stored object, as a restarted process does.
    fn load(&self) -> Option<Object> {
        let state = self.stored.as_ref()?;
        Some(Object::load(KEY, state, &self.pages).unwrap())
    }

    fn begin_checkpoint(&mut self) {
        let object = self.paged.get(KEY).cloned();
        self.copy = object.map(|object| (object, self.log.len()));
    }

    fn end_checkpoint(&mut self) {
        let Some((copy, logged)) = self.copy.take() else {
            return;
        };
        let mut state = Vec::new();
        let mut new = Vec::new();
        if copy.is_large(3_000) {
            new = copy.encode_paged(&mut state, &mut || {
                self.last_page += 1;
                PageId::new(self.last_page).unwrap()
            });
        } else {
            copy.encode(&mut state);
        }
        let old = self.load().map_or_else(Vec::new, |object| object.pages());
        let kept = copy.pages();
        {
            let mut leaves = self.leaves.lock().unwrap();
            leaves.retain(|page, _| !old.contains(page) || kept.contains(page));
            leaves.extend(new.iter().map(|new| (new.id, Arc::from(new.bytes()))));
        }
        drop(copy);
        self.stored = Some(state);
        self.log.drain(..logged);
        let object = self.paged.get_mut(KEY).unwrap();
        for new in &new {
            object.note_written(new, &self.pages, &self.origins);
        }
    }

    fn crash(&mut self) {
        self.copy = None;
        self.paged = self
            .load()
            .map(|object| (KEY.to_vec(), object))
            .into_iter()
            .collect();
        for (effects, sequence) in &self.log {
            apply(&mut self.paged, effects, *sequence, &self.origins);
        }
    }

    /// Checks that both collections are equal, and that the disk has exactly the pages that the stored state lists.
    fn check(&mut self) {
        let [plain, paged] = [&self.plain, &self.paged].map(|objects| objects.get(KEY));
        let fingerprints = [plain, paged].map(|object| object.map(Object::fingerprint));
        assert_eq!(fingerprints[0], fingerprints[1]);
        let shown = [&self.plain, &self.paged].map(|objects| {
            let draft = Draft::new(objects, &self.origins, None, NOW);
            let members = draft.by_score(KEY);
            let members = members.range(0..members.len());
            members.map(|(name, _)| name.to_vec()).collect::<Vec<_>>()
        });
        assert_eq!(shown[0], shown[1]);
        let mut listed = self.load().map_or_else(Vec::new, |object| object.pages());
        listed.sort_unstable();
        let leaves = self.leaves.lock().unwrap();
        assert!(
            leaves.keys().copied().eq(listed),
            "a page is missing or has leaked"
        );
    }
}

#[test]
fn a_paged_collection_matches_one_in_memory() {
    let mut most = 0;
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let kinds = [Kind::Hash, Kind::Zset, Kind::List, Kind::Set];
        let mut world = World::new(kinds[seed as usize % 4]);
        for _ in 0..random.between(20, 200) {
            match random.below(20) {
                0..11 => world.write(&mut random),
                11..13 => world.begin_checkpoint(),
                13..15 => world.end_checkpoint(),
                15 if random.chance(0.5) => world.copy = None,
                15 | 16 => world.crash(),
                17 => world.check(),
                _ => {
                    if let Some(object) = world.paged.get_mut(KEY) {
                        let from = random.below(2_000);
                        object.cool(&(from..from + 1_500));
                    }
                }
            }
            most = most.max(world.leaves.lock().unwrap().len());
        }
        world.check();
        world.crash();
        world.check();
        drop(world.paged);
        assert_eq!(world.pages.held_bytes(), 0, "seed {seed}");
    }
    assert!(most > 50, "some are large: {most} leaves");
}

#[test]
fn a_dense_leaf_reaches_the_disk_in_the_ordinary_form() {
    let origins = World::new(Kind::List).origins;
    let mut objects = Objects::new();
    for count in 1..=70 {
        let mut draft = Draft::new(&objects, &origins, Some(OriginIndex(0)), NOW);
        draft.push(KEY, Side::Right, b"value");
        let mut effects = EffectWriter::default();
        draft.finish(&mut effects);
        apply(&mut objects, effects.bytes(), count, &origins);
        let mut object = objects[KEY].clone();
        if count == 50 {
            assert!(object.heap_bytes() < 50 * 11, "{}", object.heap_bytes());
        }
        // With a second type, even a single leaf is stored as it is.
        let put = Effect::Put {
            key: KEY,
            cell: tandem_merge::CellId::Element(Kind::Set, b"member"),
            value: &[],
            watermarks: Watermarks::default(),
        };
        let dot = Dot {
            origin: OriginIndex(0),
            sequence: 100,
        };
        object
            .apply(&put, dot, 100, Context::Everything, &origins)
            .unwrap();
        let (mut state, mut ids) = (Vec::new(), (1..).filter_map(PageId::new));
        let new = object.encode_paged(&mut state, &mut || ids.next().unwrap());
        assert!(new.iter().all(|page| tandem_merge::is_leaf(page.bytes())));
        let pages =
            Pages::new(move |id, _| Some(new.iter().find(|page| page.id == id)?.bytes().into()));
        let loaded = Object::load(KEY, &state, &pages).unwrap();
        assert_eq!(loaded.fingerprint(), object.fingerprint());
    }
}

#[test]
fn a_removal_that_looks_at_each_element_does_not_need_memory_for_all() {
    let mut world = World::new(Kind::Hash);
    let mut random = Random::new(7);
    while world
        .paged
        .get(KEY)
        .is_none_or(|object| object.element_bound() < 500)
    {
        world.write(&mut random);
    }
    world.begin_checkpoint();
    world.end_checkpoint();
    let (read, given) = (Arc::clone(&world.leaves), Mutex::new(Vec::new()));
    let pages = Pages::new(move |page, _| {
        let mut given = given.lock().unwrap();
        given.retain(|leaf: &std::sync::Weak<[u8]>| leaf.strong_count() > 0);
        assert!(given.len() < 3, "{} leaves are held", given.len());
        let leaf: Arc<[u8]> = read.lock().unwrap()[&page].to_vec().into();
        given.push(Arc::downgrade(&leaf));
        Some(leaf)
    });
    for (seen, is_left) in [
        (0, true),
        (world.sequence / 2, true),
        (world.sequence, false),
    ] {
        let mut object = Object::load(KEY, world.stored.as_ref().unwrap(), &pages).unwrap();
        clear_concurrently(&mut object, seen, Vec::new(), &world.origins);
        assert_eq!(object.has_content(), is_left);
    }
}

/// Applies the DEL of another origin, which has seen the writes of the first one up to `high`, less the `holes`.
fn clear_concurrently(object: &mut Object, high: u64, holes: Vec<(u64, u64)>, origins: &Origins) {
    let mut vector = VersionVector::new();
    vector.set_row(OriginIndex(0), Row { high, holes });
    let (origin, sequence) = (OriginIndex(1), 1);
    let context = Context::Of {
        vector: &vector,
        origin,
        before: sequence,
    };
    let clear = Effect::Clear {
        key: KEY,
        watermarks: Watermarks::default(),
    };
    let dot = Dot { origin, sequence };
    object.apply(&clear, dot, NOW, context, origins).unwrap();
}

#[test]
fn a_removal_that_has_seen_all_writes_to_a_collection_reads_no_leaf() {
    const WRITES: u64 = 1_000;
    let mut world = World::new(Kind::Set);
    for sequence in 1..=WRITES {
        let mut draft = Draft::new(&world.paged, &world.origins, Some(OriginIndex(0)), NOW);
        draft.put(KEY, Kind::Set, &sequence.to_le_bytes(), &[]);
        let mut effects = EffectWriter::default();
        draft.finish(&mut effects);
        apply(&mut world.paged, effects.bytes(), sequence, &world.origins);
    }
    world.begin_checkpoint();
    world.end_checkpoint();
    for (high, holes, left) in [
        (WRITES, vec![], 0),
        (WRITES - 1, vec![], 1),
        (WRITES, vec![(3, 4)], 2),
    ] {
        let leaves = Arc::clone(&world.leaves);
        let pages = Pages::new(move |page, _| {
            assert!(left > 0, "a leaf was read");
            leaves.lock().unwrap().get(&page).cloned()
        });
        let mut object = Object::load(KEY, world.stored.as_ref().unwrap(), &pages).unwrap();
        clear_concurrently(&mut object, high, holes, &world.origins);
        assert_eq!(object.element_count(Kind::Set, NOW, &world.origins), left);
    }
}

#[test]
fn a_failed_read_does_not_damage_the_order_of_a_few_long_members() {
    let mut world = World::new(Kind::Zset);
    let mut draft = Draft::new(&world.paged, &world.origins, Some(OriginIndex(0)), NOW);
    for member in 0..40 {
        draft.put(
            KEY,
            Kind::Zset,
            &[member; 2_000],
            &f64::from(member).to_le_bytes(),
        );
    }
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    apply(&mut world.paged, effects.bytes(), 1, &world.origins);
    world.begin_checkpoint();
    world.end_checkpoint();
    world.paged.get_mut(KEY).unwrap().cool(&(0..40));

    let count = || {
        let draft = Draft::new(&world.paged, &world.origins, None, NOW);
        draft.by_score(KEY).range(0..40).count()
    };
    let leaves = std::mem::take(&mut *world.leaves.lock().unwrap());
    assert_eq!(count(), 0);
    *world.leaves.lock().unwrap() = leaves;
    assert_eq!(count(), 40);
}

#[test]
fn dead_contributions_that_have_to_stay_leave_their_pages_alone() {
    let mut world = World::new(Kind::Hash);
    world.origins.intern(Origin {
        server_id: ServerId(2),
        epoch: Epoch(1),
        incarnation: 2,
    });
    let origins = &world.origins;
    let mut object = Object::new(KEY);
    let dot = Dot {
        origin: OriginIndex(1),
        sequence: 1,
    };
    let add = Effect::Add {
        key: KEY,
        kind: Kind::Hash,
        element: b"7",
        start: 0,
        sum: Number::Int(1),
    };
    object
        .apply(&add, dot, 1, Context::Everything, origins)
        .unwrap();
    world.paged.insert(KEY.to_vec(), object);
    let mut draft = Draft::new(&world.paged, origins, Some(OriginIndex(0)), NOW);
    for field in 0..500 {
        draft.put(KEY, Kind::Hash, field.to_string().as_bytes(), b"some value");
    }
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    apply(&mut world.paged, effects.bytes(), 2, origins);
    world.begin_checkpoint();
    world.end_checkpoint();

    let mut object = world.load().unwrap();
    let before = (object.heap_bytes(), object.pages());
    assert!(object.has_dead());
    assert!(!object.drop_dead(&|_, _| false));
    assert_eq!((object.heap_bytes(), object.pages()), before);
}

#[test]
fn long_members_with_equal_scores_are_not_repeated_in_the_list_of_leaves() {
    const COUNT: usize = 600;
    let mut world = World::new(Kind::Zset);
    let mut draft = Draft::new(&world.paged, &world.origins, Some(OriginIndex(0)), NOW);
    let members: Vec<String> = (0..COUNT)
        .map(|number| format!("{number:x<1000}"))
        .collect();
    for member in &members {
        draft.put(KEY, Kind::Zset, member.as_bytes(), &0f64.to_le_bytes());
    }
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    apply(&mut world.paged, effects.bytes(), 1, &world.origins);
    // A state that is decoded, as in a full resync, builds its trees in another way.
    let mut state = Vec::new();
    world.paged[KEY].encode(&mut state);
    for object in [
        world.paged[KEY].clone(),
        Object::load(KEY, &state, &world.pages).unwrap(),
    ] {
        state.clear();
        for page in object.encode_paged(&mut state, &mut || PageId::new(1).unwrap()) {
            if !tandem_merge::is_leaf(page.bytes()) {
                state.extend(page.bytes());
            }
        }
        assert!(state.len() < 20 * COUNT, "{} bytes", state.len());
    }
}

#[test]
fn waiting_fields_are_checked_once_unless_a_read_has_failed() {
    let mut world = World::new(Kind::Hash);
    let origins = &world.origins;
    let mut draft = Draft::new(&world.plain, origins, Some(OriginIndex(0)), 1);
    draft.put(KEY, Kind::Hash, b"live", b"1");
    for number in 0..20_000_u32 {
        draft.put(KEY, Kind::Hash, &number.to_be_bytes(), b"1");
        draft.expire_field(KEY, &number.to_be_bytes(), NOW - 1);
    }
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    apply(&mut world.paged, effects.bytes(), 1, origins);
    let mut state = Vec::new();
    let mut ids = (1..).filter_map(PageId::new);
    let written = world.paged[KEY].encode_paged(&mut state, &mut || ids.next().unwrap());
    let store = |skipped: usize| {
        let pages = written.iter().skip(skipped);
        let pages = pages.map(|page| (page.id, Arc::from(page.bytes())));
        world.leaves.lock().unwrap().extend(pages);
    };
    let mut hash = Object::load(KEY, &state, &world.pages).unwrap();
    store(1);
    assert_ne!(hash.element_count(Kind::Hash, NOW, origins), 1);
    store(0);
    let mut loaded_bytes = Vec::new();
    for _ in 0..2 {
        for _ in 0..8 {
            hash.cool(&(0..usize::MAX));
        }
        assert_eq!(hash.element_count(Kind::Hash, NOW, origins), 1);
        assert_eq!(hash.elements(Kind::Hash, NOW, origins).count(), 1);
        loaded_bytes.push(world.pages.held_bytes());
    }
    assert!(loaded_bytes[1] < loaded_bytes[0] / 5, "{loaded_bytes:?}");
}
