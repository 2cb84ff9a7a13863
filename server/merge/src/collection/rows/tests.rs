//! Compares the tree with a `BTreeMap` under random changes.

mod stored;

use super::{Node, Rows, RowsBuilder};
use crate::codec::{put_varint, zigzag};
use crate::collection::leaf::{Content, LeafRow};
use crate::collection::order::{Order, Target};
use crate::origin::{Dot, OriginIndex, Origins};
use crate::position::Side;
use std::collections::{BTreeMap, VecDeque};

type Model = BTreeMap<(u64, Vec<u8>), (Vec<u8>, u64)>;

fn row<'a>(name: &'a [u8], value: &'a [u8], sequence: u64) -> LeafRow<'a> {
    let origin = OriginIndex((sequence % 3) as u32);
    LeafRow {
        name,
        value,
        content: Content::Plain((Dot { origin, sequence }, sequence << 20 | 7)),
    }
}

fn sequence(row: &LeafRow<'_>) -> u64 {
    match row.content {
        Content::Plain((dot, stamp)) => {
            assert_eq!(stamp, dot.sequence << 20 | 7);
            dot.sequence
        }
        Content::Full(_) => panic!("a cell that was never written"),
    }
}

fn check(rows: &Rows, model: &Model, order: Order<'_>) {
    assert_eq!(rows.len(), model.len());
    let listed = rows
        .iter()
        .map(|row| (row.name.to_vec(), row.value.to_vec(), sequence(&row)));
    let expected = model
        .iter()
        .map(|((_, name), (value, n))| (name.clone(), value.clone(), *n));
    assert!(
        listed.eq(expected.clone()),
        "the same elements in the same order"
    );
    assert!(
        rows.iter()
            .rev()
            .map(|row| row.name.to_vec())
            .eq(expected.rev().map(|one| one.0))
    );
    for (index, ((key, name), (value, _))) in model.iter().enumerate() {
        let target = Target::new(order, name, value);
        assert_eq!(target.key, *key);
        assert_eq!(rows.rank(&target), Ok(index));
        assert_eq!(rows.at(index).map(|(name, _)| name), Some(&name[..]));
        let before =
            |row: LeafRow<'_>| (order.key(row.name, row.value), row.name) < (*key, &name[..]);
        assert_eq!(rows.partition_point(before), index);
    }
    assert!(rows.at(model.len()).is_none());
    assert_eq!(rows.heap_bytes(), measured(&rows.root));
}

/// Returns the heap usage of a subtree, counted node by node.
fn measured(node: &Node) -> usize {
    match node {
        Node::Leaf(leaf) => 16 + leaf.len(),
        Node::Empty | Node::Page(_) => 0,
        Node::Branch(branch) => 16 + size_of_val(&**branch),
        Node::Inner(children) => {
            let below = children
                .iter()
                .map(|child| size_of_val(child) + measured(&child.node));
            16 + below.sum::<usize>()
        }
    }
}

#[test]
fn a_tree_matches_a_map_and_its_copies_are_unaffected() {
    for (order, names, long) in [
        (Order::Hash, 3000, 5000),
        (Order::Hash, 40, 5000),
        (Order::Hash, 30, 150_000),
        (Order::Hash, 900, 20),
        (Order::Name, 2000, 5000),
        (Order::Score, 2000, 9),
    ] {
        let mut random = fastrand::Rng::with_seed(names as u64);
        let (mut rows, mut model) = (Rows::default(), Model::new());
        let mut copies = Vec::new();
        for step in 1..12_000_u64 {
            // The tree grows, shrinks to a few elements, and grows again.
            let is_removal = random.usize(..10) < if step / 3000 % 2 == 0 { 3 } else { 8 };
            let name = random
                .usize(..names)
                .to_string()
                .repeat(1 + random.usize(..70) / 69)
                .into_bytes();
            let length = if random.usize(..50) == 0 {
                random.usize(..long)
            } else {
                random.usize(..9)
            };
            let value = match order {
                Order::Hash | Order::Name => vec![b'v'; length],
                _ => (random.usize(..5) as f64).to_le_bytes().to_vec(),
            };
            let old = model
                .iter()
                .find(|((_, one), _)| *one == name)
                .map(|(key, (value, _))| (key.clone(), value.clone()));
            if let Some((key, value)) = old
                && (is_removal || matches!(order, Order::Score))
            {
                rows.change(&Target::new(order, &name, &value), None);
                model.remove(&key);
            }
            if !is_removal {
                let target = Target::new(order, &name, &value);
                rows.change(&target, Some(&row(&name, &value, step)));
                model.insert((target.key, name.clone()), (value.clone(), step));
            }
            if step % 1500 == 0 {
                check(&rows, &model, order);
                copies.push((rows.clone(), model.clone()));
            }
        }
        for (rows, model) in &copies {
            check(rows, model, order);
            let mut builder = RowsBuilder::default();
            for row in rows.iter() {
                builder.push(order.key(row.name, row.value), &row);
            }
            check(&builder.finish(), model, order);
        }
        for (_, name) in model.clone().keys() {
            let value = model
                .iter()
                .find(|((_, one), _)| one == name)
                .map(|(_, (value, _))| value.clone());
            rows.change(&Target::new(order, name, &value.unwrap_or_default()), None);
        }
        assert_eq!((rows.len(), rows.heap_bytes()), (0, 0));
    }
}

#[test]
fn elements_that_come_in_order_fill_their_leaves() {
    for is_ascending in [true, false] {
        let mut rows = Rows::default();
        let count = 10_000_u32;
        for n in 0..count {
            let score = f64::from(if is_ascending { n } else { count - n }).to_le_bytes();
            let name = n.to_string();
            let row = row(name.as_bytes(), &score, 1);
            rows.change(&Target::new(Order::Score, row.name, &score), Some(&row));
        }
        assert!(
            rows.heap_bytes() < 30 * count as usize,
            "{}",
            rows.heap_bytes()
        );
    }
}

/// Checks that each inner node has the lower bound of its first child. A merge with its left neighbour would
/// otherwise hide the elements that were inserted between the two bounds.
fn check_lower_bounds(node: &Node) {
    let Node::Inner(children) = node else { return };
    for child in &**children {
        if let Node::Inner(below) = &child.node {
            assert_eq!(
                (child.low, &child.low_name),
                (below[0].low, &below[0].low_name)
            );
        }
        check_lower_bounds(&child.node);
    }
}

#[test]
fn removals_of_long_ranges_leave_a_tree_that_finds_what_is_inserted_later() {
    const COUNT: usize = 64 * 64 * 64 + 64 * 64 * 3;
    let order = Order::Name;
    let name = |n: usize| (n as u64).to_be_bytes();
    let mut builder = RowsBuilder::default();
    for n in 0..COUNT {
        builder.push(n as u64, &row(&name(n), &[], 1));
    }
    let whole = builder.finish();
    // This empties the first node of the second half of the tree, while its neighbour is full.
    let mut rows = whole.clone();
    for n in 64 * 64 * 64..64 * 64 * 65 {
        rows.change(&Target::new(order, &name(n), &[]), None);
    }
    check_lower_bounds(&rows.root);

    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..20 {
        let (mut rows, mut left) = (whole.clone(), (0..COUNT).collect::<Vec<_>>());
        while left.len() > 3_000 {
            let ends = [0, left.len(), random.usize(..left.len())];
            let mut range = [random.choice(ends).unwrap(), random.usize(..left.len())];
            range.sort_unstable();
            rows.remove_range(range[0]..range[1], order);
            left.drain(range[0]..range[1]);
            check_lower_bounds(&rows.root);
        }
        for n in (0..COUNT).step_by(997) {
            rows.change(
                &Target::new(order, &name(n), &[]),
                Some(&row(&name(n), &[], 1)),
            );
            left.push(n);
        }
        let model = left
            .iter()
            .map(|n| ((*n as u64, name(*n).to_vec()), (Vec::new(), 1)));
        check(&rows, &model.collect(), order);
    }
}

#[test]
fn a_list_that_changes_at_its_ends_matches_a_deque() {
    let origins = Origins::default();
    let order = Order::Position(&origins);
    let check = |rows: &Rows, model: &VecDeque<(Vec<u8>, Vec<u8>)>| {
        let listed = rows.iter().map(|row| (row.name, row.value));
        assert!(listed.eq(model.iter().map(|(name, value)| (&name[..], &value[..]))));
        for (index, (name, _)) in model.iter().enumerate() {
            assert_eq!(rows.rank(&Target::new(order, name, &[])), Ok(index));
        }
        assert_eq!(rows.heap_bytes(), measured(&rows.root));
    };
    for longest in [20, 300, 6_000] {
        let mut random = fastrand::Rng::with_seed(longest as u64);
        let (mut rows, mut model, mut copies) = (Rows::default(), VecDeque::new(), Vec::new());
        for step in 1..40_000_u64 {
            let side = [Side::Left, Side::Right][random.usize(..2)];
            let pops_in_ten = if step / 12_000 % 2 == 0 { 2 } else { 9 };
            if random.usize(..10) < pops_in_ten {
                let popped = match side {
                    Side::Left => model.pop_front(),
                    Side::Right => model.pop_back(),
                };
                let (name, _): (Vec<u8>, _) = popped.unwrap_or_default();
                assert_eq!(rows.end(side).map_or(&[][..], |(name, _)| name), name);
                if !name.is_empty() {
                    rows.change(&Target::new(order, &name, &[]), None);
                }
            } else {
                let mut name = Vec::new();
                let number = if side == Side::Left { -1 } else { 1 };
                for part in [zigzag(number), 0, step, 0] {
                    put_varint(&mut name, part);
                }
                let value = vec![b'v'; random.usize(..longest)];
                let target = Target::new(order, &name, &[]);
                // The second time it replaces the element at the end, as a replay does.
                for _ in 0..random.usize(1..=2) {
                    rows.change(&target, Some(&row(&name, &value, step)));
                }
                match side {
                    Side::Left => model.push_front((name, value)),
                    Side::Right => model.push_back((name, value)),
                }
            }
            if step % 5_000 == 0 {
                copies.push((rows.clone(), model.clone()));
            }
        }
        for (rows, model) in copies.iter().chain([&(rows, model)]) {
            check(rows, model);
        }
    }
}
