//! Encodes requests by copying a fixed-length template into a batch and patching key, field and value in place. Values
//! are derived from their keys, so that a reader can verify them.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use tandem_proto::value::encode_command;

/// Bytes of every key.
pub const KEY_BYTES: usize = 16;
/// Fields of a hash.
pub const FIELDS_PER_HASH: u64 = 10;
/// Number of digits at the end of a key that identify it.
const KEY_DIGITS: usize = 12;
/// Size of the pool of random bytes from which values are sliced.
const POOL_BYTES: usize = 256 << 10;
/// Size of a pool so large that the values in one block of a table hardly ever overlap.
const LARGE_POOL_BYTES: usize = 16 << 20;

/// The next number for the placeholder `@`.
static TICKS: AtomicU64 = AtomicU64::new(0);

/// A command of the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `SET key value`
    Set,
    /// `GET key`
    Get,
    /// `INCR key`
    Incr,
    /// `HSET key field value`: ten fields a key.
    Hset,
    /// `HSET key field value` on one hash, with a random field.
    HsetOne,
}

/// Distinct values, each derived from a number.
#[derive(Debug)]
pub struct Values {
    pool: Vec<u8>,
    size: usize,
}

impl Values {
    /// Creates values of `size` bytes.
    pub fn new(size: usize) -> Self {
        let mut random = fastrand::Rng::with_seed(0x7a6e_d300);
        let printable = |bits: u64| b'!' + (bits % 90) as u8;
        let pool = (0..POOL_BYTES + size)
            .map(|_| printable(random.u64(..)))
            .collect();
        Self { pool, size }
    }

    /// Creates values of `size` bytes that a server cannot compress. Each seed gives other values.
    pub fn incompressible(size: usize, seed: u64) -> Self {
        let mut pool = vec![0; LARGE_POOL_BYTES + size];
        fastrand::Rng::with_seed(seed).fill(&mut pool);
        Self { pool, size }
    }

    /// Returns the value for number `index`.
    pub fn of(&self, index: u64) -> &[u8] {
        let at = (index.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize
            % (self.pool.len() - self.size);
        &self.pool[at..at + self.size]
    }
}

/// Returns the key that a plain SET writes for number `index`.
pub fn key_name(index: u64) -> String {
    format!("key:{index:0KEY_DIGITS$}")
}

/// Writes batches of requests of one kind.
#[derive(Debug)]
pub struct Requests {
    template: Vec<u8>,
    /// The placeholders in the template.
    gaps: Vec<Range<usize>>,
    group: u64,
    values: Values,
    /// Other requests that replace this percentage of them.
    mixed: Option<(u8, Box<Requests>)>,
    /// Commands per request.
    pub commands: u64,
}

impl Requests {
    /// Prepares requests with values of `value_bytes`.
    pub fn new(operation: Operation, value_bytes: usize) -> Self {
        let (key, value) = ("#".repeat(KEY_DIGITS), "?".repeat(value_bytes));
        match operation {
            Operation::Set => Self::parse(&format!("SET key:{key} {value}")),
            Operation::Get => Self::parse(&format!("GET key:{key}")),
            Operation::Incr => Self::parse(&format!("INCR cnt:{key}")),
            Operation::Hset => {
                Self::parse(&format!("HSET hsh:{key} field:% {value}")).in_groups(FIELDS_PER_HASH)
            }
            Operation::HsetOne => Self::parse(&format!("HSET one-big-hash fld:{key} {value}")),
        }
    }

    /// Prepares requests from commands that are separated by `; `. Each placeholder stands for one byte:
    ///
    /// - `#`: a digit of the request's number, or of its [group](Self::in_groups)
    /// - `%`: a digit of its number within the group
    /// - `~`: a random digit
    /// - `?`: a byte of its value
    /// - `^`: a byte of a random value
    /// - `@`: a digit of a number that grows with each use
    pub fn parse(text: &str) -> Self {
        let encode = |line: &str| encode_command(line.split(' ').collect::<Vec<_>>());
        let template: Vec<u8> = text.split("; ").flat_map(encode).collect();
        let (mut gaps, mut at) = (Vec::new(), 0);
        for run in template.chunk_by(u8::eq) {
            if b"#%~?^@".contains(&run[0]) {
                gaps.push(at..at + run.len());
            }
            at += run.len();
        }
        Self {
            values: Values::new(gaps.iter().map(Range::len).max().unwrap_or(0)),
            commands: text.split("; ").count() as u64,
            group: 1,
            mixed: None,
            template,
            gaps,
        }
    }

    /// Makes `group` consecutive numbers share the digits of `#`.
    #[must_use]
    pub fn in_groups(self, group: u64) -> Self {
        Self { group, ..self }
    }

    /// Replaces the values with others of the same size.
    #[must_use]
    pub fn with_values(self, values: Values) -> Self {
        Self { values, ..self }
    }

    /// Adds a command without placeholders to each request.
    #[must_use]
    pub fn followed_by(mut self, command: &str) -> Self {
        self.template.extend(Self::parse(command).template);
        self.commands += 1;
        self
    }

    /// Replaces a random `percent` of the requests with `other` ones, which must have as many commands.
    #[must_use]
    pub fn mixed_with(self, percent: u8, other: Self) -> Self {
        assert_eq!(self.commands, other.commands);
        let mixed = Some((percent, Box::new(other)));
        Self { mixed, ..self }
    }

    /// Appends the request that belongs to number `index`.
    pub fn append(&self, index: u64, out: &mut Vec<u8>) {
        if let Some((percent, other)) = &self.mixed
            && fastrand::u8(..100) < *percent
        {
            return other.append(index, out);
        }
        let start = out.len();
        out.extend_from_slice(&self.template);
        for gap in &self.gaps {
            let gap = &mut out[start..][gap.clone()];
            match gap[0] {
                b'#' => patch_digits(gap, index / self.group),
                b'%' => patch_digits(gap, index % self.group),
                b'~' => patch_digits(gap, fastrand::u64(..)),
                b'@' => patch_digits(gap, TICKS.fetch_add(1, Ordering::Relaxed)),
                b'^' => gap.copy_from_slice(&self.values.of(fastrand::u64(..))[..gap.len()]),
                _ => gap.copy_from_slice(&self.values.of(index)[..gap.len()]),
            }
        }
    }
}

fn patch_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

/// The sequence of request numbers of a load.
#[derive(Debug, Clone)]
pub enum Order {
    /// Each number from `next` up to `end`, exclusive, once.
    Each {
        /// The next number.
        next: u64,
        /// The exclusive upper bound.
        end: u64,
    },
    /// Each number less than `end` once, in random order.
    Shuffled {
        /// The count of numbers taken so far.
        taken: u64,
        /// The exclusive upper bound.
        end: u64,
        /// Selects the order.
        seed: u64,
    },
    /// An endless sequence of random numbers less than `below`.
    Random {
        /// The exclusive upper bound.
        below: u64,
        /// The generator.
        random: fastrand::Rng,
    },
    /// An endless sequence in which the frequency of a number is about its reciprocal.
    Zipf {
        /// The exclusive upper bound.
        below: u64,
    },
}

impl Order {
    /// Yields each number less than `end` once.
    pub fn each(end: u64) -> Self {
        Self::Each { next: 0, end }
    }

    /// Yields each number less than `end` once, in random order.
    pub fn shuffled(end: u64, seed: u64) -> Self {
        Self::Shuffled {
            taken: 0,
            end,
            seed,
        }
    }

    /// Yields random numbers less than `below`.
    pub fn random(below: u64, seed: u64) -> Self {
        Self::Random {
            below,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    /// Returns the next number, or `None` after the last.
    pub fn take(&mut self) -> Option<u64> {
        match self {
            Self::Each { next, end } if *next < *end => {
                *next += 1;
                Some(*next - 1)
            }
            Self::Shuffled { taken, end, seed } if *taken < *end => {
                *taken += 1;
                Some(permute(*taken - 1, *end, *seed))
            }
            Self::Each { .. } | Self::Shuffled { .. } => None,
            Self::Random { below, random } => Some(random.u64(..*below)),
            Self::Zipf { below } => Some((*below as f64).powf(fastrand::f64()) as u64 - 1),
        }
    }
}

/// Maps the numbers less than `end` onto each other. Each step is a bijection below the next power of two, and the steps
/// repeat until the result is in range.
fn permute(mut number: u64, end: u64, seed: u64) -> u64 {
    let mask = end.next_power_of_two() - 1;
    let shift = mask.count_ones() / 2 + 1;
    loop {
        for _ in 0..3 {
            number = number
                .wrapping_add(seed)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                & mask;
            number ^= number >> shift;
        }
        if number < end {
            return number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(operation: Operation, index: u64) -> String {
        let mut out = Vec::new();
        Requests::new(operation, 3).append(index, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn requests_carry_their_number() {
        let value = |index| String::from_utf8(Values::new(3).of(index).to_vec()).unwrap();
        assert_eq!(
            text(Operation::Set, 4071),
            format!(
                "*3\r\n$3\r\nSET\r\n$16\r\n{}\r\n$3\r\n{}\r\n",
                key_name(4071),
                value(4071)
            )
        );
        assert_eq!(
            text(Operation::Get, 10),
            "*2\r\n$3\r\nGET\r\n$16\r\nkey:000000000010\r\n"
        );
        assert_eq!(
            text(Operation::Incr, 7),
            "*2\r\n$4\r\nINCR\r\n$16\r\ncnt:000000000007\r\n"
        );
        assert_eq!(
            text(Operation::Hset, 123),
            format!(
                "*4\r\n$4\r\nHSET\r\n$16\r\nhsh:000000000012\r\n$7\r\nfield:3\r\n$3\r\n{}\r\n",
                value(123)
            )
        );
        assert_eq!(
            text(Operation::HsetOne, 123),
            format!(
                "*4\r\n$4\r\nHSET\r\n$12\r\none-big-hash\r\n$16\r\nfld:000000000123\r\n$3\r\n{}\r\n",
                value(123)
            )
        );
        assert_eq!(key_name(0).len(), KEY_BYTES);
    }

    #[test]
    fn requests_can_be_extended_and_mixed() {
        let waiting = Requests::parse("DEL k#").followed_by("WAIT 1 0");
        let mut out = Vec::new();
        waiting.append(7, &mut out);
        let both = [
            encode_command(["DEL", "k7"]),
            encode_command(["WAIT", "1", "0"]),
        ];
        assert_eq!((out, waiting.commands), (both.concat(), 2));

        let mixed = Requests::parse("GET k").mixed_with(10, Requests::parse("DEL k"));
        let mut out = Vec::new();
        for index in 0..10_000 {
            mixed.append(index, &mut out);
        }
        let writes = String::from_utf8(out).unwrap().matches("DEL").count();
        assert!((800..1200).contains(&writes), "{writes}");
    }

    #[test]
    fn shuffled_order_has_each_number_once() {
        for end in [1000, 1024, 1025] {
            let mut order = Order::shuffled(end, 1);
            let mut numbers: Vec<u64> = std::iter::from_fn(|| order.take()).collect();
            assert!(!numbers.is_sorted());
            numbers.sort_unstable();
            assert_eq!(numbers, (0..end).collect::<Vec<_>>());
        }
    }

    #[test]
    fn sequential_order_ends_and_random_order_stays_within_its_bound() {
        let mut order = Order::each(3);
        assert_eq!(
            std::iter::from_fn(|| order.take()).collect::<Vec<_>>(),
            [0, 1, 2]
        );
        let mut order = Order::random(5, 1);
        let mut seen = [false; 5];
        for _ in 0..1000 {
            seen[order.take().unwrap() as usize] = true;
        }
        assert_eq!(seen, [true; 5]);
    }
}
