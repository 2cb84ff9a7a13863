//! Output of `LATENCY GRAPH` and `LATENCY DOCTOR`.

use super::{LatencyEvent, Sample, Series};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Number of samples in a graph.
const COLUMNS: usize = 80;
/// Number of rows in a graph. Each has three levels.
const ROWS: usize = 4;
const LEVELS: [char; 3] = ['_', 'o', '#'];

fn age(sample: Sample, now: u64) -> String {
    match now.saturating_sub(sample.at) {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds @ 60..3_600 => format!("{}m", seconds / 60),
        seconds @ 3_600..86_400 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Draws the samples of an event with their age, as Redis does (`sparkline.c`).
pub fn draw(name: &str, series: &Series, now: u64) -> String {
    let samples: Vec<Sample> = series.samples.iter().copied().collect();
    let times = || samples.iter().map(|sample| sample.took_ms);
    let (low, high) = (times().min().unwrap_or(0), times().max().unwrap_or(0));
    let longest = series.longest_ms;
    let head = format!("{name} - high {high} ms, low {low} ms (all time high {longest} ms)");
    let mut lines = vec![head, "-".repeat(COLUMNS)];
    let steps = ROWS * LEVELS.len();
    let step = |sample: &Sample| {
        let part = (sample.took_ms - low) as usize * steps / (high - low).max(1) as usize;
        part.min(steps - 1)
    };
    for (at, part) in samples.chunks(COLUMNS).enumerate() {
        if at > 0 {
            lines.push(String::new());
        }
        for row in (0..ROWS).rev() {
            let point = |sample| match step(sample).checked_sub(row * LEVELS.len()) {
                None => ' ',
                Some(level) => LEVELS.get(level).copied().unwrap_or('|'),
            };
            lines.push(part.iter().map(point).collect());
        }
        lines.push(" ".repeat(part.len()));
        let ages: Vec<String> = part.iter().map(|sample| age(*sample, now)).collect();
        let longest = ages.iter().map(String::len).max().unwrap_or(0);
        for at in 0..longest {
            let letter = |age: &String| age.chars().nth(at).unwrap_or(' ');
            lines.push(ages.iter().map(letter).collect());
        }
    }
    lines.push(String::new());
    lines.join("\n")
}

fn advice(event: LatencyEvent) -> &'static str {
    match event {
        LatencyEvent::Command => {
            "SLOWLOG GET shows the slow commands. Read large collections in parts, with HSCAN, SSCAN, ZSCAN \
             or LRANGE"
        }
        LatencyEvent::FastCommand => {
            "Even simple commands were slow: the server got no CPU time, or waited for the disk. Check the \
             CPU limit and the load of the machine, and whether the data in use fits into `maxmemory`"
        }
        LatencyEvent::ExpireCycle => "Many keys expire at the same time. Spread their expiry",
        LatencyEvent::Fsync => {
            "The disk is slow. A power failure can lose more than one second of writes. Use a faster disk, \
             or one of its own"
        }
        LatencyEvent::FsyncAlways => {
            "Replies to writes wait for the disk. Use a faster one, or `appendfsync everysec`"
        }
    }
}

/// Describes the events and possible remedies.
pub fn explain(events: &BTreeMap<LatencyEvent, Series>, threshold_ms: u64, now: u64) -> String {
    if events.is_empty() {
        return if threshold_ms == 0 {
            "Latency monitoring is disabled. Enable it with CONFIG SET latency-monitor-threshold \
             MILLISECONDS.\n"
                .to_owned()
        } else {
            format!("Nothing took {threshold_ms} ms or longer.\n")
        };
    }
    let mut text = String::new();
    for (event, series) in events {
        let count = series.samples.len().max(1) as u64;
        let times = || series.samples.iter().map(|sample| sample.took_ms);
        let average = times().sum::<u64>() / count;
        let deviation = times().map(|took| took.abs_diff(average)).sum::<u64>() / count;
        let first = series.samples.front().map_or(now, |sample| sample.at);
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "{}: slow in {count} of the last {} seconds (average {average} ms, mean deviation {deviation} ms, \
             longest {} ms).\n  {}.",
            event.name(),
            (now.saturating_sub(first) + 1).max(count),
            series.longest_ms,
            advice(*event),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(samples: &[(u64, u64)]) -> Series {
        let mut series = Series::default();
        for &(at, took_ms) in samples {
            series.add(Sample { at, took_ms });
        }
        series
    }

    #[test]
    fn a_graph_shows_samples_and_their_age() {
        let series = series(&[(100, 10), (4000, 130), (7190, 70), (7200, 20)]);
        let expected = [
            "command - high 130 ms, low 10 ms (all time high 130 ms)",
            &"-".repeat(80),
            " #  ",
            " |_ ",
            " || ",
            "_||o",
            "    ",
            "1510",
            "h30s",
            " ms ",
            "",
        ];
        let drawn = draw("command", &series, 7200);
        assert_eq!(drawn.lines().collect::<Vec<_>>(), expected[..10]);
    }

    #[test]
    fn the_doctor_names_events_and_remedies() {
        let none = BTreeMap::new();
        assert!(explain(&none, 0, 9).contains("CONFIG SET latency-monitor-threshold"));
        assert_eq!(explain(&none, 50, 9), "Nothing took 50 ms or longer.\n");
        let events = BTreeMap::from([(LatencyEvent::Fsync, series(&[(1, 100), (4, 200)]))]);
        let text = explain(&events, 50, 10);
        let begin = "aof-fsync: slow in 2 of the last 10 seconds (average 150 ms, mean deviation 50 ms, \
                     longest 200 ms).\n  The disk is slow.";
        assert!(text.starts_with(begin), "{text}");
    }
}
