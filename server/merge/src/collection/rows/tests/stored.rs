//! Trees of several levels whose nodes are written, unloaded, damaged and read again.

use super::{Model, check, check_lower_bounds, row};
use crate::codec::{Reader, put_varint};
use crate::collection::leaf::LeafBuilder;
use crate::collection::order::{Order, Target};
use crate::collection::pages::{PageId, Pages};
use crate::collection::rows::listing::{INNER, Listing};
use crate::collection::rows::{MissingPages, NewNode, Rows};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

const ORDER: Order<'_> = Order::Name;
/// Number of leaves at the start, which takes three levels of inner nodes.
const LEAVES: u64 = 64 * 64 + 700;
/// Distance between the numbers of the first elements.
const GAP: u64 = 16;

#[derive(Default)]
struct Disk {
    pages: BTreeMap<PageId, Arc<[u8]>>,
    last_page: u64,
    reads: usize,
    failures: usize,
}

impl Disk {
    fn write(&mut self, bytes: &[u8]) -> PageId {
        self.last_page += 1;
        let page = PageId::new(self.last_page).unwrap();
        self.pages.insert(page, bytes.into());
        page
    }
}

struct World {
    disk: Arc<Mutex<Disk>>,
    pages: Arc<Pages>,
    state: Vec<u8>,
    rows: Rows,
    model: Model,
}

/// Returns a name that sorts by number. Up to 100 names have the same key.
fn name(number: u64) -> Vec<u8> {
    [number / 100, number].map(u64::to_be_bytes).concat()
}

impl World {
    /// Loads a flat list of leaves with one element each.
    fn flat() -> Self {
        let mut disk = Disk::default();
        let mut model = Model::new();
        let mut state = Vec::new();
        put_varint(&mut state, LEAVES);
        let mut low = 0;
        for number in (0..LEAVES).map(|leaf| leaf * GAP) {
            let name = name(number);
            let key = ORDER.key(&name, &[]);
            let mut leaf = LeafBuilder::default();
            leaf.push(key, &row(&name, &[], 1));
            put_varint(&mut state, key - low);
            if key == low && number > 0 {
                state.push(name.len() as u8 + 1);
                state.extend(&name);
            } else {
                state.push(0);
            }
            low = key;
            state.push(1);
            let new = NewNode::Leaf {
                leaf: leaf.finish(true),
                converted: None,
            };
            put_varint(&mut state, disk.write(new.bytes()).get());
            model.insert((key, name), (Vec::new(), 1));
        }
        let disk = Arc::new(Mutex::new(disk));
        let shared = Arc::clone(&disk);
        let pages = Pages::new(move |page, is_valid| {
            let mut disk = shared.lock().unwrap();
            let found = disk
                .pages
                .get(&page)
                .filter(|bytes| is_valid(bytes))
                .cloned();
            disk.reads += 1;
            disk.failures += usize::from(found.is_none());
            found
        });
        let rows = Rows::decode_root(&mut Reader::new(&state), &pages).unwrap();
        Self {
            disk,
            pages,
            state,
            rows,
            model,
        }
    }

    fn load(&self) -> Rows {
        Rows::decode_root(&mut Reader::new(&self.state), &self.pages).unwrap()
    }

    /// Stores the tree, and runs `meanwhile` before its nodes are marked. Returns the number of new pages.
    fn checkpoint(&mut self, meanwhile: impl FnOnce(&mut Self)) -> usize {
        let copy = self.rows.clone();
        meanwhile(self);
        let mut written = Vec::new();
        self.state.clear();
        copy.encode_root(&mut self.state, &mut |node| {
            let page = self.disk.lock().unwrap().write(node.bytes());
            written.push((page, node));
            page
        });
        let mut listed = BTreeSet::new();
        let mut pending = Vec::new();
        self.load().collect_subtrees(&mut pending);
        while let Some(subtree) = pending.pop() {
            assert!(listed.insert(subtree.id), "a page has one parent");
            pending.append(&mut subtree.read_children());
        }
        self.disk
            .lock()
            .unwrap()
            .pages
            .retain(|page, _| listed.contains(page));
        for (page, node) in &written {
            self.rows.note_written(node, *page, ORDER, &self.pages);
        }
        written.len()
    }

    fn put(&mut self, number: u64, bytes: usize) {
        let name = name(number);
        let value = vec![b'v'; bytes];
        let target = Target::new(ORDER, &name, &[]);
        self.rows.change(&target, Some(&row(&name, &value, 2)));
        self.model.insert((target.key, name), (value, 2));
    }

    fn change(&mut self, random: &mut Rng) {
        let count = random.choice([1, 50, 200, 600]).unwrap();
        if random.bool() {
            let first = random.u64(..LEAVES * GAP);
            let step = random.choice([1, 7, 100]).unwrap();
            for number in (first..).step_by(step).take(count) {
                self.put(number, random.usize(..3_000));
            }
            return;
        }
        let first = random.usize(..=self.model.len()).saturating_sub(count);
        let keys: Vec<_> = self.model.keys().skip(first).take(count).cloned().collect();
        if random.bool() {
            self.rows.remove_range(first..first + keys.len(), ORDER);
        } else {
            for (_, name) in &keys {
                self.rows.change(&Target::new(ORDER, name, &[]), None);
            }
        }
        for key in &keys {
            self.model.remove(key);
        }
    }

    fn take_reads(&self) -> usize {
        std::mem::take(&mut self.disk.lock().unwrap().reads)
    }

    fn take_failures(&self) -> usize {
        std::mem::take(&mut self.disk.lock().unwrap().failures)
    }
}

#[test]
fn a_stored_tree_matches_a_map() {
    for seed in 0..tandem_support::tier::seeds(6) {
        let mut random = Rng::with_seed(seed);
        let mut world = World::flat();
        for step in 1..=150 {
            match random.u8(..8) {
                0..3 => world.change(&mut random),
                3 | 4 => drop(world.checkpoint(|world| world.change(&mut random))),
                5 => {
                    world.checkpoint(|_| {});
                    assert_eq!(world.checkpoint(|_| {}), 0, "all nodes were marked");
                    world.rows = world.load();
                }
                _ => drop(world.rows.cool(0..random.usize(..10_000))),
            }
            check_lower_bounds(&world.rows.root);
            if step % 50 == 0 {
                check(&world.rows, &world.model, ORDER);
            }
        }
        // The tree loses its levels again.
        while world.model.len() > 1 {
            let half = world.model.len() / 2;
            world.checkpoint(|_| {});
            world.rows.remove_range(0..half, ORDER);
            world.model = world.model.into_iter().skip(half).collect();
            check(&world.rows, &world.model, ORDER);
        }
        assert_eq!(world.take_failures(), 0, "seed {seed}");
        drop(world.rows);
        assert_eq!(world.pages.held_bytes(), 0, "seed {seed}");
    }
}

#[test]
fn a_flat_list_is_converted_without_its_leaves_and_a_change_then_costs_one_path() {
    let mut world = World::flat();
    assert_eq!(world.checkpoint(|_| {}), LEAVES.div_ceil(64) as usize + 2);
    world.take_reads();
    world.rows = world.load();
    let name = name(500);
    let mut missing = MissingPages::new(&|_| false);
    let target = Target::new(ORDER, &name, &[]);
    assert!(!world.rows.reach(&target, &mut missing));
    assert_eq!((missing.pages.len(), missing.has_more), (1, true));
    assert_eq!(world.take_reads(), 0);
    world.put(500, 1);
    assert_eq!(world.take_reads(), 3);
    assert_eq!(world.checkpoint(|_| {}), 3);
    assert!(world.load().loaded_bytes() > LEAVES as usize * name.len());
}

#[test]
fn unused_inner_nodes_are_unloaded() {
    let mut world = World::flat();
    world.checkpoint(|_| {});
    assert_eq!(world.rows.iter().count(), world.model.len());
    let held = world.pages.held_bytes();
    let freed: usize = (0..4).map(|_| world.rows.cool(0..usize::MAX)).sum();
    assert_eq!((freed, world.pages.held_bytes()), (held, 0));
    assert!(world.rows.heap_bytes() < 1_000);
}

#[test]
fn a_wrong_inner_page_is_reported_and_changes_nothing() {
    let mut world = World::flat();
    world.checkpoint(|_| {});
    let intact = world.disk.lock().unwrap().pages.clone();
    let (page, bytes) = intact.iter().find(|(_, bytes)| bytes[0] == INNER).unwrap();
    assert!((0..bytes.len()).all(|end| Listing::decode(&bytes[..end]).is_err()));
    let leaf = intact.values().next().unwrap();
    let other_inner = intact.values().next_back().unwrap();
    for wrong in [leaf, other_inner, &bytes[..9].into()] {
        world
            .disk
            .lock()
            .unwrap()
            .pages
            .insert(*page, Arc::clone(wrong));
        let mut rows = world.load();
        assert!(rows.at(0).is_none());
        assert_eq!(world.take_failures(), 1);
        rows.change(&Target::new(ORDER, &name(0), &[]), None);
        assert_eq!(world.take_failures(), 1);
        world.disk.lock().unwrap().pages.clone_from(&intact);
        check(&rows, &world.model, ORDER);
    }
}
