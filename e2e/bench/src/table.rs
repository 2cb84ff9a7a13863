//! The table of results in Markdown, printed row by row.

use std::io::Write as _;

use anyhow::Result;

/// Maximum length of a failure reason in a cell. Standard error has the full text.
const REASON_CHARS_MAX: usize = 200;

/// The direction in which a ratio favours Tandem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Better {
    /// Above 1.
    Higher,
    /// Below 1.
    Lower,
}

/// One measure of both servers, with a pair of figures for each round.
#[derive(Debug, Clone)]
pub struct Row {
    /// What was measured, with its unit.
    pub measure: String,
    /// The direction in which the ratio favours Tandem.
    pub better: Better,
    /// Redis' and Tandem's figure in each round.
    pub pairs: Vec<(f64, f64)>,
    /// Processor microseconds per command of the server in each round, where that was measured.
    pub cpu_us: Vec<(f64, f64)>,
    /// Like `pairs`, but measured by redis-benchmark, if that was run.
    pub reference: Vec<(f64, f64)>,
}

/// All rows in the order of measurement, including those that failed.
#[derive(Debug, Default)]
pub struct Table {
    lines: Vec<String>,
    is_shown: bool,
}

impl Table {
    /// Adds a row.
    pub fn add(&mut self, row: &Row) {
        self.push(row.line());
    }

    /// Adds a row for a failed measurement.
    pub fn add_not_available(&mut self, measure: &str, error: &anyhow::Error) {
        self.push(format!(
            "| {measure} | | {} | | | | | |",
            not_available(error)
        ));
    }

    /// Adds a row for each of `measures`, from the figures of Redis and Tandem, in that order, in each round. If one
    /// server failed, the row shows the reason and the figure of the other.
    pub fn add_measured(
        &mut self,
        better: Better,
        measures: &[String],
        rounds: &[[Result<Vec<f64>>; 2]],
    ) {
        for (index, measure) in measures.iter().enumerate() {
            self.add_figure(better, measure, index, rounds);
        }
    }

    /// Like [`Self::add_measured`], for the figure at `index` alone.
    pub fn add_figure(
        &mut self,
        better: Better,
        measure: &str,
        index: usize,
        rounds: &[[Result<Vec<f64>>; 2]],
    ) {
        let side = |at: usize| -> Result<Vec<f64>, &anyhow::Error> {
            let measured = rounds.iter().map(|round| round[at].as_ref());
            measured.map(|one| one.map(|all| all[index])).collect()
        };
        match [side(0), side(1)] {
            [Ok(redis), Ok(tandem)] => self.add(&Row {
                pairs: redis.into_iter().zip(tandem).collect(),
                ..Row::new(measure.to_owned(), better)
            }),
            sides => {
                let [redis, tandem] = sides.map(|side| {
                    side.map_or_else(not_available, |all| figure(median(all.into_iter())))
                });
                self.push(format!("| {measure} | {redis} | {tandem} | | | | | |"));
            }
        }
    }

    /// Adds a row for each of `measures` that has no Redis equivalent, from the figures of each round.
    pub fn add_own(&mut self, measures: &[String], rounds: &[Result<Vec<f64>>]) {
        let failed = rounds.iter().find_map(|round| round.as_ref().err());
        let reason = failed.map(not_available);
        for (index, measure) in measures.iter().enumerate() {
            let shown = reason.clone().unwrap_or_else(|| {
                figure(median(rounds.iter().flatten().map(|round| round[index])))
            });
            self.push(format!("| {measure} | | {shown} | | | | | |"));
        }
    }

    /// Prints the header of the table. Each row is then printed when it is added.
    pub fn begin(&mut self, baseline: &str, subject: &str) {
        self.is_shown = true;
        show(&format!(
            "| measure | {baseline} | {subject} | {subject} / {baseline} | better | ratio of each pair | \
             server CPU us per command: {baseline}, {subject}, ratio | \
             by redis-benchmark: {baseline}, {subject}, ratio |\n|---|--:|--:|--:|---|---|---|---|"
        ));
    }

    fn push(&mut self, line: String) {
        if self.is_shown {
            show(&line);
        }
        self.lines.push(line);
    }
}

impl Row {
    /// Creates a row without figures.
    pub fn new(measure: String, better: Better) -> Self {
        Self {
            measure,
            better,
            pairs: Vec::new(),
            cpu_us: Vec::new(),
            reference: Vec::new(),
        }
    }

    fn line(&self) -> String {
        let (redis, tandem, ratio) = median_round(&self.pairs);
        let better = match self.better {
            Better::Higher => "higher",
            Better::Lower => "lower",
        };
        let ratios = self.pairs.iter().map(|pair| pair.1 / pair.0);
        let each: Vec<String> = ratios.map(|it| format!("{it:.2}")).collect();
        let each = each.join(" ");
        let cpu = three(&self.cpu_us);
        let reference = three(&self.reference);
        let measure = &self.measure;
        let (redis, tandem) = (figure(redis), figure(tandem));
        format!(
            "| {measure} | {redis} | {tandem} | **{ratio:.2}** | {better} | {each} | {cpu} | \
             {reference} |"
        )
    }
}

/// Prints a line immediately. A closed pipe does not stop the benchmark.
fn show(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).ok();
}

/// Formats both figures and their ratio, or nothing if there are no pairs.
fn three(pairs: &[(f64, f64)]) -> String {
    if pairs.is_empty() {
        return String::new();
    }
    let (redis, tandem, ratio) = median_round(pairs);
    format!("{}, {}, {ratio:.2}", figure(redis), figure(tandem))
}

fn not_available(error: &anyhow::Error) -> String {
    eprintln!("not available: {error:#}");
    let reason = format!("{error:#}")
        .replace(['\n', '\r'], " ")
        .replace('|', "/");
    match reason.char_indices().nth(REASON_CHARS_MAX) {
        Some((end, _)) => format!("not available: {}...", &reason[..end]),
        None => format!("not available: {reason}"),
    }
}

/// Returns both figures and the ratio of the round with the median ratio. The medians of the two sides could come from
/// different rounds, and then disagree with that ratio.
fn median_round(pairs: &[(f64, f64)]) -> (f64, f64, f64) {
    let mut rounds: Vec<_> = pairs.iter().map(|it| (it.0, it.1, it.1 / it.0)).collect();
    rounds.sort_by(|one, other| one.2.total_cmp(&other.2));
    let median = rounds.get(rounds.len() / 2).copied();
    median.unwrap_or((f64::NAN, f64::NAN, f64::NAN))
}

/// Returns the median: the upper one for an even count, and NaN for no figures.
pub fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = figures.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the figure that `share` of all figures do not exceed, or 0 for no figures.
pub fn percentile(figures: &mut [u32], share: f64) -> f64 {
    figures.sort_unstable();
    let last = figures.len().saturating_sub(1);
    let at = (figures.len() as f64 * share) as usize;
    figures.get(at.min(last)).copied().map_or(0.0, f64::from)
}

/// Formats a figure with a precision that suits its size.
fn figure(value: f64) -> String {
    match value.abs() {
        magnitude if magnitude >= 1e6 => format!("{:.2} M", value / 1e6),
        magnitude if magnitude >= 1e4 => format!("{:.1} k", value / 1e3),
        magnitude if magnitude >= 100.0 => format!("{value:.0}"),
        magnitude if magnitude >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_shows_the_round_with_the_median_ratio() {
        let row = Row {
            measure: "SET".into(),
            better: Better::Higher,
            pairs: vec![
                (100_000.0, 150_000.0),
                (90_000.0, 180_000.0),
                (1.2e6, 1.2e6),
            ],
            cpu_us: vec![(2.0, 1.0)],
            reference: vec![(5.0, 10.0)],
        };
        assert_eq!(
            row.line(),
            "| SET | 100.0 k | 150.0 k | **1.50** | higher | 1.50 2.00 1.00 | \
             2.00, 1.00, 0.50 | 5.00, 10.0, 2.00 |"
        );
    }

    #[test]
    fn failed_side_shows_its_reason_next_to_the_other_figure() {
        let mut table = Table::default();
        let rounds = [[Ok(vec![20.0]), Err(anyhow::anyhow!("ERR a|b"))]];
        table.add_measured(Better::Lower, &["lag".into()], &rounds);
        assert_eq!(
            table.lines,
            ["| lag | 20.0 | not available: ERR a/b | | | | | |"]
        );
    }

    #[test]
    fn tandem_only_row_shows_the_median_round() {
        let mut table = Table::default();
        let rounds = [3.0, 1.0, 2.0].map(|figure| Ok(vec![figure]));
        table.add_own(&["merge".into()], &rounds);
        assert_eq!(table.lines, ["| merge | | 2.00 | | | | | |"]);
    }

    #[test]
    fn percentile_is_one_of_the_samples() {
        let mut figures: Vec<u32> = (1..=100).rev().collect();
        assert!((percentile(&mut figures, 0.5) - 51.0).abs() < 1e-9);
        assert!((percentile(&mut figures, 0.99) - 100.0).abs() < 1e-9);
        assert!(percentile(&mut [], 0.5).abs() < 1e-9);
    }
}
