//! HyperLogLogs in the format of Redis: the strings that `PFADD` writes. Concurrent values are united when they are
//! read, so that no element is lost.
//!
//! ```text
//! "HYLL" | encoding u8 | 3 unused | cached count u64, highest bit set if stale | registers
//!
//! dense   6 bits for each of 16,384 registers
//! sparse  00nnnnnn           n + 1 registers that are 0
//!         01nnnnnn nnnnnnnn  the same with a longer count
//!         1vvvvvnn           n + 1 registers that are v + 1
//! ```

use smallvec::SmallVec;
use std::borrow::Cow;
use std::cmp::Reverse;

/// Number of registers.
pub const REGISTERS: usize = 1 << 14;

const MAGIC: &[u8] = b"HYLL";
const HEADER_BYTES: usize = 16;
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const REGISTER_BITS: usize = 6;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * REGISTER_BITS / 8;
/// Maximum size of the sparse form: the default of `hll-sparse-max-bytes` in Redis.
const SPARSE_BYTES_MAX: usize = 3000;
/// The largest register that the sparse form can hold.
const SPARSE_VALUE_MAX: u8 = 32;
const SPARSE_VALUES_MAX: usize = 4;
const SHORT_ZEROS_MAX: usize = 64;
/// Number of runs after a change that are checked for equal neighbours.
const RUNS_JOINED_MAX: usize = 5;

/// The encoded registers are malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("corrupted HyperLogLog")]
pub struct Corrupted;

/// Consecutive registers with the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    value: u8,
    length: usize,
}

impl Run {
    /// Decodes the run at a byte offset, and returns it with its encoded length.
    fn read(bytes: &[u8], at: usize) -> Option<(Self, usize)> {
        let first = *bytes.get(at)?;
        let low = usize::from(first & 0x3F);
        Some(match first >> 6 {
            0 => (
                Self {
                    value: 0,
                    length: low + 1,
                },
                1,
            ),
            1 => {
                let length = (low << 8 | usize::from(*bytes.get(at + 1)?)) + 1;
                (Self { value: 0, length }, 2)
            }
            _ => {
                let length = usize::from(first & 3) + 1;
                let value = (first >> 2 & 0x1F) + 1;
                (Self { value, length }, 1)
            }
        })
    }

    fn write(self, out: &mut SmallVec<u8, 8>) {
        let Some(length) = self.length.checked_sub(1) else {
            return;
        };
        if self.value > 0 {
            out.push(0x80 | (self.value - 1) << 2 | length as u8);
        } else if self.length > SHORT_ZEROS_MAX {
            out.extend([0x40 | (length >> 8) as u8, length as u8]);
        } else {
            out.push(length as u8);
        }
    }
}

fn runs_of(bytes: &[u8]) -> impl Iterator<Item = Option<(u8, usize)>> {
    let mut at = HEADER_BYTES;
    std::iter::from_fn(move || {
        if at >= bytes.len() {
            return None;
        }
        let run = Run::read(bytes, at);
        at = run.map_or(bytes.len(), |(_, length)| at + length);
        Some(run.map(|(run, _)| (run.value, run.length)))
    })
}

/// A HyperLogLog in its encoded form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HyperLogLog<'v>(Cow<'v, [u8]>);

impl Default for HyperLogLog<'_> {
    fn default() -> Self {
        let mut bytes = vec![0; HEADER_BYTES];
        bytes[..MAGIC.len()].copy_from_slice(MAGIC);
        bytes[ENCODING_AT] = SPARSE;
        let mut registers = SmallVec::new();
        let (value, length) = (0, REGISTERS);
        Run { value, length }.write(&mut registers);
        bytes.extend_from_slice(&registers);
        Self(bytes.into())
    }
}

impl<'v> HyperLogLog<'v> {
    /// Checks the header of a string. Returns `None` if it is not a HyperLogLog.
    pub fn read(value: Cow<'v, [u8]>) -> Option<Self> {
        let encoding = value.get(ENCODING_AT).copied();
        let is_valid = match encoding.filter(|_| value.starts_with(MAGIC))? {
            DENSE => value.len() == DENSE_BYTES,
            SPARSE => value.len() >= HEADER_BYTES,
            _ => false,
        };
        is_valid.then_some(Self(value))
    }

    /// Returns the encoded form.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0.into_owned()
    }

    /// Whether its registers are stored as runs.
    pub fn is_sparse(&self) -> bool {
        self.0[ENCODING_AT] == SPARSE
    }

    /// Returns the cached count unless it is stale.
    pub fn cached_count(&self) -> Option<u64> {
        let count = self.0[..HEADER_BYTES].last_chunk().copied();
        let count = count.map_or(u64::MAX, u64::from_le_bytes);
        (count >> 63 == 0).then_some(count)
    }

    /// Marks the cached count as stale.
    pub fn forget_count(&mut self) {
        self.0.to_mut()[HEADER_BYTES - 1] |= 0x80;
    }

    /// Iterates over the value and length of each run of the sparse form. A truncated last run yields `None`.
    pub fn runs(&self) -> impl Iterator<Item = Option<(u8, usize)>> + '_ {
        runs_of(&self.0)
    }

    /// Returns all registers.
    ///
    /// # Errors
    ///
    /// The runs do not add up to [`REGISTERS`].
    pub fn registers(&self) -> Result<Vec<u8>, Corrupted> {
        if !self.is_sparse() {
            return Ok((0..REGISTERS).map(|index| self.dense(index)).collect());
        }
        let mut registers = Vec::with_capacity(REGISTERS);
        for run in self.runs() {
            let (value, length) = run.ok_or(Corrupted)?;
            if registers.len() + length > REGISTERS {
                return Err(Corrupted);
            }
            registers.resize(registers.len() + length, value);
        }
        if registers.len() == REGISTERS {
            Ok(registers)
        } else {
            Err(Corrupted)
        }
    }

    fn dense(&self, index: usize) -> u8 {
        let bit = index * REGISTER_BITS;
        let at = HEADER_BYTES + bit / 8;
        let next = self.0.get(at + 1).copied().unwrap_or(0);
        (u16::from_le_bytes([self.0[at], next]) >> (bit % 8)) as u8 & 0x3F
    }

    fn set_dense(&mut self, index: usize, value: u8) {
        let bit = index * REGISTER_BITS;
        let (at, shift) = (HEADER_BYTES + bit / 8, bit % 8);
        let (mask, value) = (0x3Fu16 << shift, u16::from(value) << shift);
        let bytes = self.0.to_mut();
        for (byte, (mask, value)) in bytes[at..]
            .iter_mut()
            .zip(mask.to_le_bytes().into_iter().zip(value.to_le_bytes()))
        {
            *byte = *byte & !mask | value;
        }
    }

    /// Converts to the dense form.
    ///
    /// # Errors
    ///
    /// The sparse form is malformed.
    pub fn make_dense(&mut self) -> Result<(), Corrupted> {
        if self.is_sparse() {
            let registers = self.registers()?;
            let mut bytes = self.0[..HEADER_BYTES].to_vec();
            bytes[ENCODING_AT] = DENSE;
            bytes.resize(DENSE_BYTES, 0);
            self.0 = bytes.into();
            for (index, value) in registers
                .into_iter()
                .enumerate()
                .filter(|(_, value)| *value > 0)
            {
                self.set_dense(index, value);
            }
        }
        Ok(())
    }

    /// Raises a register to `value`. Returns whether it was lower.
    ///
    /// # Errors
    ///
    /// The sparse form is malformed.
    pub fn raise(&mut self, index: usize, value: u8) -> Result<bool, Corrupted> {
        let is_raised = if self.is_sparse() {
            self.raise_sparse(index, value)?
        } else {
            self.raise_dense(index, value)
        };
        if is_raised {
            self.forget_count();
        }
        Ok(is_raised)
    }

    fn raise_dense(&mut self, index: usize, value: u8) -> bool {
        let is_raised = self.dense(index) < value;
        if is_raised {
            self.set_dense(index, value);
        }
        is_raised
    }

    /// Splits the run that has the register. The result has the same bytes as in Redis (`hllSparseSet`).
    fn raise_sparse(&mut self, index: usize, value: u8) -> Result<bool, Corrupted> {
        let (mut at, mut before, mut first) = (HEADER_BYTES, HEADER_BYTES, 0);
        let (run, run_bytes) = loop {
            let (run, bytes) = Run::read(&self.0, at).ok_or(Corrupted)?;
            if index < first + run.length {
                break (run, bytes);
            }
            (before, at, first) = (at, at + bytes, first + run.length);
        };
        if run.value >= value {
            return Ok(false);
        }
        let part = |length| Run { length, ..run };
        let mut new = SmallVec::new();
        part(index - first).write(&mut new);
        if value <= SPARSE_VALUE_MAX {
            Run { value, length: 1 }.write(&mut new);
        }
        part(first + run.length - 1 - index).write(&mut new);
        let is_too_long =
            new.len() > run_bytes && self.0.len() + new.len() - run_bytes > SPARSE_BYTES_MAX;
        if value > SPARSE_VALUE_MAX || is_too_long {
            self.make_dense()?;
            return Ok(self.raise_dense(index, value));
        }
        drop(self.0.to_mut().splice(at..at + run_bytes, new));
        self.join_runs(before);
        Ok(true)
    }

    /// Merges adjacent runs with the same value.
    fn join_runs(&mut self, mut at: usize) {
        for _ in 0..RUNS_JOINED_MAX {
            let Some((run, run_bytes)) = Run::read(&self.0, at) else {
                return;
            };
            let next = Run::read(&self.0, at + run_bytes).map(|(next, _)| next);
            let length = run.length + next.map_or(0, |next| next.length);
            let is_equal = next.is_some_and(|next| next.value == run.value);
            if run.value == 0 || !is_equal || length > SPARSE_VALUES_MAX {
                at += run_bytes;
                continue;
            }
            let mut joined = SmallVec::new();
            Run { length, ..run }.write(&mut joined);
            drop(self.0.to_mut().splice(at..at + 2, joined));
        }
    }

    /// Raises each register to its value in `registers`. Marks the cached count as stale even if none rises.
    ///
    /// # Errors
    ///
    /// The sparse form is malformed.
    pub fn join(&mut self, registers: &[u8]) -> Result<(), Corrupted> {
        for (index, value) in registers
            .iter()
            .enumerate()
            .filter(|(_, value)| **value > 0)
        {
            self.raise(index, *value)?;
        }
        self.forget_count();
        Ok(())
    }

    /// Raises each register to its largest value in `all`. The result is sparse only if all of them are.
    fn unite(&mut self, all: &[HyperLogLog<'_>]) -> Result<(), Corrupted> {
        if !all.iter().all(HyperLogLog::is_sparse) {
            let largest = largest_registers(all)?;
            self.make_dense()?;
            return self.join(&largest);
        }
        let mut higher = Vec::new();
        for other in all.iter().filter(|other| other.0 != self.0) {
            find_higher(&self.0, &other.0, &mut higher)?;
        }
        // The bytes depend on the order of the changes, so each register is raised once, from left to right.
        higher.sort_unstable_by_key(|(index, value)| (*index, Reverse(*value)));
        for (index, value) in higher {
            self.raise(index, value)?;
        }
        self.forget_count();
        Ok(())
    }
}

/// Adds the registers in which the sparse form `other` is higher than the sparse form `base`, with their values.
fn find_higher(base: &[u8], other: &[u8], higher: &mut Vec<(usize, u8)>) -> Result<(), Corrupted> {
    let mut runs = [runs_of(base), runs_of(other)];
    // The first register that is left, and the value and the end of the run that each side has there.
    let (mut at, mut values, mut ends) = (0, [0; 2], [0; 2]);
    while at < REGISTERS {
        for side in 0..2 {
            if ends[side] == at {
                let (value, length) = runs[side].next().flatten().ok_or(Corrupted)?;
                (values[side], ends[side]) = (value, at + length);
            }
        }
        let end = ends[0].min(ends[1]);
        if values[1] > values[0] {
            higher.extend((at..end).map(|index| (index, values[1])));
        }
        at = end;
    }
    let is_whole = ends == [REGISTERS; 2] && runs.iter_mut().all(|it| it.next().is_none());
    is_whole.then_some(()).ok_or(Corrupted)
}

/// Returns the maximum of each register.
///
/// # Errors
///
/// One of the HyperLogLogs is malformed.
pub fn largest_registers<'a, 'v: 'a>(
    all: impl IntoIterator<Item = &'a HyperLogLog<'v>>,
) -> Result<Vec<u8>, Corrupted> {
    let mut largest = vec![0; REGISTERS];
    for one in all {
        for (largest, value) in largest.iter_mut().zip(one.registers()?) {
            *largest = value.max(*largest);
        }
    }
    Ok(largest)
}

/// Returns the visible value of concurrent writes: the winner `best`, united with the others if they are HyperLogLogs.
pub(crate) fn joined<'v>(best: &'v [u8], all: impl Iterator<Item = &'v [u8]>) -> Cow<'v, [u8]> {
    let Some(mut best) = HyperLogLog::read(best.into()) else {
        return best.into();
    };
    let all: SmallVec<_, 2> = all
        .filter_map(|value| HyperLogLog::read(value.into()))
        .collect();
    let unchanged = best.clone();
    // Corrupt values cannot be united. Return the winner, whose corruption the reader detects itself.
    match best.unite(&all) {
        Ok(()) => best.0,
        Err(Corrupted) => unchanged.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(registers: &[(usize, u8)]) -> HyperLogLog<'static> {
        let mut all = HyperLogLog::default();
        for (index, value) in registers {
            all.raise(*index, *value).unwrap();
        }
        all
    }

    #[test]
    fn both_forms_hold_the_same_registers() {
        let mut expected = vec![0; REGISTERS];
        let mut sparse = HyperLogLog::default();
        for step in 0..700usize {
            let (index, value) = (step * step * 31 % REGISTERS, (step % 32) as u8 + 1);
            let is_raised = expected[index] < value;
            expected[index] = value.max(expected[index]);
            assert_eq!(sparse.raise(index, value), Ok(is_raised));
        }
        assert!(sparse.is_sparse());
        assert_eq!(sparse.registers().as_ref(), Ok(&expected));
        let mut dense = sparse.clone();
        dense.make_dense().unwrap();
        assert_eq!(dense.registers(), Ok(expected));
        assert_eq!(dense.0.len(), DENSE_BYTES);
    }

    #[test]
    fn large_values_and_many_runs_force_the_dense_form() {
        let high = with(&[(5, 1), (5, SPARSE_VALUE_MAX + 1)]);
        assert!(!high.is_sparse());
        assert_eq!(high.registers().unwrap()[5], SPARSE_VALUE_MAX + 1);
        let many: Vec<_> = (0..REGISTERS).step_by(2).map(|index| (index, 1)).collect();
        let many = with(&many);
        assert!(!many.is_sparse());
        let registers = many.registers().unwrap();
        let sum: usize = registers.into_iter().map(usize::from).sum();
        assert_eq!(sum, REGISTERS / 2);
    }

    #[test]
    fn readers_see_the_elements_of_concurrent_writes() {
        let (one, other) = (with(&[(1, 2), (3, 4)]), with(&[(1, 5), (9, 1)]));
        let both = [&*one.0, &*other.0];
        for best in both {
            let joined = HyperLogLog::read(joined(best, both.into_iter())).unwrap();
            assert_eq!(
                joined.registers(),
                with(&[(1, 5), (3, 4), (9, 1)]).registers()
            );
            assert_eq!(joined.cached_count(), None);
        }
        assert_eq!(joined(b"text", both.into_iter()).as_ref(), b"text");
        let all = [both[0], b"text"].into_iter();
        assert_eq!(
            HyperLogLog::read(joined(both[0], all)).unwrap().registers(),
            one.registers()
        );
    }

    #[test]
    fn malformed_values_are_rejected() {
        for value in [&b"HYLL"[..], b"HYLL\x02", b"HYLL\x01", b"text", b""] {
            assert_eq!(HyperLogLog::read(value.into()), None);
        }
        let mut short = HyperLogLog::default().into_bytes();
        short.pop();
        let mut short = HyperLogLog::read(short.into()).unwrap();
        assert_eq!(short.registers(), Err(Corrupted));
        assert_eq!(short.raise(1, 1), Err(Corrupted));
    }
}
