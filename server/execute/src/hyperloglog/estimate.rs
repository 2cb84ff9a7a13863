//! Estimates the cardinality from the registers, with exactly the results of Redis. See Otmar Ertl, "New cardinality
//! estimation algorithms for HyperLogLog sketches", arXiv:1702.01284.

use tandem_merge::hyperloglog::REGISTERS;

/// Largest register value that a hash can produce, minus one.
const HIGHEST: usize = 50;
/// 0.5 / ln 2
const ALPHA: f64 = 0.721_347_520_444_481_7;

pub(super) fn estimate(registers: &[u8]) -> u64 {
    let mut counts = [0u32; 64];
    for value in registers {
        counts[usize::from(*value)] += 1;
    }
    let all = REGISTERS as f64;
    let mut z = all * tau((all - f64::from(counts[HIGHEST + 1])) / all);
    for count in counts[1..=HIGHEST].iter().rev() {
        z = f64::midpoint(z, f64::from(*count));
    }
    z += all * sigma(f64::from(counts[0]) / all);
    (ALPHA * all * all / z).round() as u64
}

#[expect(
    clippy::float_cmp,
    reason = "the series has converged when a term no longer changes the sum"
)]
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let before = z;
        z += x * y;
        y += y;
        if z == before {
            return z;
        }
    }
}

#[expect(clippy::float_cmp, reason = "as above")]
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = z;
        y *= 0.5;
        z -= (1.0 - x) * (1.0 - x) * y;
        if z == before {
            return z / 3.0;
        }
    }
}
