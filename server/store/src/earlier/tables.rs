//! The section `tables`, which releases up to 0.1.0 wrote through lsm-tree.
//!
//! ```text
//! tables   7 | for each level: number of runs u8 | run ...
//! run      number of tables u32 | for each: id u64 | 0 | checksum u128 | sequence number u64
//! ```

use lsm_tree::{Checksum, TableId};

pub(crate) const SECTION: &str = "tables";
const LEVELS: u8 = 7;

/// The tables of a run, in the order of their keys.
type Run = Vec<(TableId, Checksum)>;

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

/// Returns the runs, the newest one first. Only the lowest byte of the number of runs in the first level was written,
/// so this adds 256 runs at a time until the other levels end with the section.
pub(crate) fn decode(mut rest: &[u8]) -> Option<Vec<Run>> {
    let [LEVELS, lowest_byte] = take(&mut rest)? else {
        return None;
    };
    let mut runs = Vec::new();
    let mut count = usize::from(lowest_byte);
    loop {
        while runs.len() < count {
            runs.push(decode_run(&mut rest)?);
        }
        if let Some(older) = decode_lower_levels(rest) {
            runs.extend(older);
            return Some(runs);
        }
        count += 256;
    }
}

fn decode_lower_levels(mut rest: &[u8]) -> Option<Vec<Run>> {
    let mut runs = Vec::new();
    for _ in 1..LEVELS {
        let [count] = take(&mut rest)?;
        for _ in 0..count {
            runs.push(decode_run(&mut rest)?);
        }
    }
    rest.is_empty().then_some(runs)
}

fn decode_run(rest: &mut &[u8]) -> Option<Run> {
    let count = u32::from_le_bytes(take(rest)?);
    let mut run = Vec::new();
    for _ in 0..count {
        let id = u64::from_le_bytes(take(rest)?);
        if take(rest)? != [0] {
            return None;
        }
        let checksum = Checksum::from_raw(u128::from_le_bytes(take(rest)?));
        // The order of the runs makes the sequence number unnecessary.
        take::<8>(rest)?;
        run.push((id, checksum));
    }
    (!run.is_empty()).then_some(run)
}
