//! The frequency of a schedule in the cron format of Kubernetes.

use std::collections::BTreeSet;

const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// Days of a month, rounded down, so that a backup in a short month is not taken for an additional one.
const MONTH_DAYS: u64 = 28;

/// Returns the mean time between two runs, or `None` if the schedule is invalid.
pub(super) fn mean_interval_minutes(schedule: &str) -> Option<u64> {
    let schedule = match schedule {
        "@hourly" => "0 * * * *",
        "@daily" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        other => other,
    };
    let [minute, hour, day, month, weekday] = schedule.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let days = count(day, 1, 31, &[])?.min(MONTH_DAYS);
    let weekdays = count(weekday, 0, 6, &WEEKDAYS)? * (MONTH_DAYS / 7);
    // If both fields are restricted, either one suffices.
    let days = if days == MONTH_DAYS || weekdays == MONTH_DAYS {
        days.min(weekdays)
    } else {
        days + weekdays - days * weekdays / MONTH_DAYS
    };
    let daily = count(minute, 0, 59, &[])? * count(hour, 0, 23, &[])?;
    (12 * MONTH_DAYS * 24 * 60).checked_div(count(month, 1, 12, &MONTHS)? * days * daily)
}

/// Returns the number of values that a field selects. `names` stand for the values from `min` on.
fn count(field: &str, min: usize, max: usize, names: &[&str]) -> Option<u64> {
    let value = |text: &str| {
        let named = names.iter().position(|it| it.eq_ignore_ascii_case(text));
        let number = named.map(|at| min + at).or_else(|| text.parse().ok());
        number.filter(|it| (min..=max).contains(it))
    };
    let mut values = BTreeSet::new();
    for item in field.split(',') {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse().ok().filter(|it| *it > 0)?)),
            None => (item, None),
        };
        let range = match range.split_once('-') {
            _ if matches!(range, "*" | "?") => min..=max,
            Some((first, last)) => value(first)?..=value(last)?,
            None if step.is_some() => value(range)?..=max,
            None => value(range)?..=value(range)?,
        };
        values.extend(range.step_by(step.unwrap_or(1)));
    }
    Some(values.len() as u64)
}

#[test]
fn the_interval_is_the_mean_time_between_two_runs() {
    for (schedule, minutes) in [
        ("* * * * *", Some(1)),
        ("@hourly", Some(60)),
        ("0 */6 * * *", Some(360)),
        ("0 9,17 * * ?", Some(720)),
        ("0 3 * * *", Some(1440)),
        ("0 3 * * MON-fri", Some(2016)),
        ("@weekly", Some(7 * 1440)),
        ("0 0 1 1/3 *", Some(84 * 1440)),
        ("*/0 * * * *", None),
        ("0 5-1 * * *", None),
        ("0 24 * * *", None),
    ] {
        assert_eq!(mean_interval_minutes(schedule), minutes, "{schedule}");
    }
}
