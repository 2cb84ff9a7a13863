//! Measures collections of several sizes: time per operation and memory per element, beside a `HashMap` of the standard
//! library that holds the same names and values.
//!
//! `cargo run --release -p tandem-merge --example collections`

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a program that measures time and prints it"
)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::{BTreeMap, HashMap};
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tandem_merge::{
    CellId, Context, Dot, Draft, Effect, EffectReader, EffectWriter, Kind, Object, Origin,
    OriginIndex, Origins, Side, Watermarks, direct,
};

static USED: AtomicUsize = AtomicUsize::new(0);

/// The system allocator, with a count of the bytes in use.
struct Counting;

// SAFETY: every call is forwarded unchanged to the system allocator.
#[expect(unsafe_code, reason = "the trait of an allocator is unsafe")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        USED.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        USED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn used() -> usize {
    USED.load(Ordering::Relaxed)
}

/// Returns the `n`th of `count` names, in a scrambled order.
fn name(n: usize, count: usize) -> Vec<u8> {
    format!("f{:09}", n.wrapping_mul(7_368_787) % count).into_bytes()
}

/// Runs an operation `count` times; returns the mean and the longest time.
fn timed(count: usize, mut run: impl FnMut(usize)) -> (f64, Duration) {
    let (begin, mut longest) = (Instant::now(), Duration::ZERO);
    for n in 0..count {
        let start = Instant::now();
        run(n);
        longest = longest.max(start.elapsed());
    }
    (begin.elapsed().as_secs_f64() * 1e9 / count as f64, longest)
}

fn print(what: &str, (mean, longest): (f64, Duration), (other, _): (f64, Duration)) {
    let ratio = other / mean;
    println!(
        "  {what:12} {mean:6.0} ns, longest {longest:>9.1?}; HashMap {other:5.0} ns, ratio {ratio:.2}"
    );
}

/// Collections of one type and size.
struct Collections {
    kind: Kind,
    fields: usize,
    objects: Vec<Object>,
    origins: Origins,
    /// Number of records so far.
    sequence: u64,
}

impl Collections {
    fn new(kind: Kind, fields: usize, keys: usize) -> Self {
        let mut origins = Origins::default();
        origins.intern(Origin {
            server_id: 1,
            epoch: 0,
            incarnation: 1,
        });
        let keys = 0..keys;
        Self {
            kind,
            fields,
            objects: keys.map(|key| Object::new(&key.to_be_bytes())).collect(),
            origins,
            sequence: 0,
        }
    }

    /// Key, name and value of the `n`th write.
    fn element(&self, n: usize) -> (usize, Vec<u8>, Vec<u8>) {
        let keys = self.objects.len();
        let value = match self.kind {
            Kind::Zset => (n as f64).to_le_bytes().to_vec(),
            Kind::Set => Vec::new(),
            _ => format!("v{n:09}").into_bytes(),
        };
        (n % keys, name(n / keys, self.fields), value)
    }

    fn put(&mut self, n: usize) {
        let (key, name, value) = self.element(n);
        self.sequence += 1;
        let dot = Dot {
            origin: OriginIndex(0),
            sequence: self.sequence,
        };
        let stamp = ((1_797_000_000_000 + dot.sequence / 100) << 16) | (dot.sequence % 100);
        let is_first = n < self.objects.len();
        let object = &mut self.objects[key];
        let mut put = |cell, value| {
            let effect = Effect::Put {
                key: &[],
                cell,
                value,
                watermarks: Watermarks::default(),
            };
            let context = Context::Everything;
            object
                .apply(&effect, dot, stamp, context, &self.origins)
                .unwrap();
        };
        if is_first {
            put(CellId::Type(self.kind), &[]);
        }
        put(CellId::Element(self.kind, &name), &value);
    }
}

fn measure(kind: Kind, fields: usize, keys: usize) {
    println!("{keys} x {} of {fields} elements", kind.name());
    let total = fields * keys;
    let before = used();
    let mut all = Collections::new(kind, fields, keys);
    let first = timed(total, |n| all.put(n));
    let bytes = (used() - before) as f64;
    let again = timed(total, |n| all.put(n));

    let before = used();
    let mut maps = vec![HashMap::new(); keys];
    let mut insert = |n| {
        let (key, name, value) = all.element(n);
        maps[key].insert(name, value);
    };
    let map_first = timed(total, &mut insert);
    let map_bytes = (used() - before) as f64;
    let map_again = timed(total, &mut insert);
    print("put new", first, map_first);
    print("put again", again, map_again);

    let now = 1 << 62;
    let get = timed(total, |n| {
        let (key, name, _) = all.element(n);
        let value = all.objects[key].element(kind, &name, now, &all.origins);
        assert!(value.is_some());
    });
    let map_get = timed(total, |n| {
        let (key, name, _) = all.element(n);
        assert!(maps[key].contains_key(&name));
    });
    print("get", get, map_get);
    println!(
        "  memory: {:.1} bytes an element, {:.0} a key; HashMap {:.1}, ratio {:.2}",
        bytes / total as f64,
        bytes / keys as f64,
        map_bytes / total as f64,
        map_bytes / bytes
    );
    measure_order(all);
}

/// Measures lookups by index and by rank in one key.
fn measure_order(mut all: Collections) {
    let object = all.objects.swap_remove(0);
    let table: BTreeMap<Vec<u8>, Object> = [(b"k".to_vec(), object)].into();
    let draft = Draft::new(&table, &all.origins, None, 1 << 62);
    let elements = match all.kind {
        Kind::Zset => draft.by_score(b"k"),
        kind => draft.by_hash(b"k", kind),
    };
    let (by_index, longest) = timed(1 << 20, |n| {
        black_box(elements.at(n.wrapping_mul(7_368_787) % all.fields));
    });
    println!("  by index     {by_index:6.0} ns, longest {longest:>9.1?}");
    let (rank, longest) = timed(1 << 20, |n| {
        assert!(elements.rank(&name(n, all.fields)).is_some());
    });
    println!("  rank         {rank:6.0} ns, longest {longest:>9.1?}");
}

/// Measures pushes and pops on a queue of this length.
fn measure_queue(length: usize) {
    println!("queue of {length} elements of 20 bytes");
    let mut all = Collections::new(Kind::List, 0, 1);
    let own = OriginIndex(0);
    let mut out = EffectWriter::default();
    let mut step = |all: &mut Collections, write: &dyn Fn(&Object, &Origins, &mut EffectWriter)| {
        out.clear();
        write(&all.objects[0], &all.origins, &mut out);
        all.sequence += 1;
        let dot = Dot {
            origin: own,
            sequence: all.sequence,
        };
        let mut reader = EffectReader::new(out.bytes());
        while let Some(effect) = reader.next_effect().unwrap() {
            let (object, context) = (&mut all.objects[0], Context::Everything);
            object
                .apply(&effect, dot, dot.sequence, context, &all.origins)
                .unwrap();
        }
    };
    let push = |object: &Object, origins: &Origins, out: &mut EffectWriter| {
        let value = [b'v'; 20];
        direct::push(
            Some(object),
            b"",
            Side::Left,
            &[&value],
            own,
            1,
            origins,
            out,
        )
        .unwrap();
    };
    let pop = |object: &Object, origins: &Origins, out: &mut EffectWriter| {
        direct::pop(object, Side::Right, 1, origins, out).unwrap();
    };
    let before = used();
    let (mean, longest) = timed(length, |_| step(&mut all, &push));
    println!("  push         {mean:6.0} ns, longest {longest:>9.1?}");
    println!(
        "  memory: {:.1} bytes an element",
        (used() - before) as f64 / length as f64
    );
    let (mean, longest) = timed(1 << 18, |_| {
        step(&mut all, &push);
        step(&mut all, &pop);
    });
    println!("  push and pop {mean:6.0} ns, longest {longest:>9.1?}");
}

fn main() {
    measure_queue(1_000_000);
    measure_queue(50);
    measure(Kind::Hash, 1_000_000, 1);
    measure(Kind::Hash, 10, 100_000);
    measure(Kind::Zset, 1_000_000, 1);
    measure(Kind::Set, 20, 50_000);
}
