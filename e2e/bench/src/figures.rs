//! The figures of runs that take place one after the other, and their rows in the table.

use super::table::{Better, Row, Table};

/// One measure of one run.
#[derive(Debug)]
pub struct Figure {
    /// The measure, with its unit.
    pub name: String,
    /// The direction in which the value is better.
    pub better: Better,
    /// The result.
    pub value: f64,
    /// Processor microseconds of the server per command, if measured.
    pub cpu_us: Option<f64>,
}

/// Adds a row for each figure of `subject`, with a ratio if `baseline` has the same measure.
pub fn compare(baseline: &[Figure], subject: Vec<Figure>, table: &mut Table) {
    for own in subject {
        match baseline.iter().find(|other| other.name == own.name) {
            Some(other) => table.add(&Row {
                pairs: vec![(other.value, own.value)],
                cpu_us: other.cpu_us.zip(own.cpu_us).into_iter().collect(),
                ..Row::new(own.name, own.better)
            }),
            None => table.add_own(&[own.name], &[Ok(vec![own.value])]),
        }
    }
}
