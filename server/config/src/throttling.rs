//! Rate limits in the notation of Apache Pegasus: `30000*delay*100,40K*reject*200`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const DELAY_MS_MAX: u64 = 60_000;

/// Rates above which commands are delayed and rejected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Throttling {
    pub delay: Option<Threshold>,
    pub reject: Option<Threshold>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threshold {
    pub per_second: u64,
    /// Time before a command above the threshold is run or rejected.
    pub wait: Duration,
}

impl Throttling {
    /// Returns the lower of the two rates; 0 if there is no limit.
    pub fn lowest(self) -> u64 {
        let all = self.delay.into_iter().chain(self.reject);
        all.map(|one| one.per_second).min().unwrap_or(0)
    }

    fn add(mut self, text: &str) -> Option<Self> {
        let (rate, rest) = text.split_once('*')?;
        let (action, ms) = rest.split_once('*')?;
        let (digits, factor) = [("K", 1_000), ("M", 1_000_000), ("", 1)]
            .into_iter()
            .find_map(|(unit, factor)| Some((rate.strip_suffix(unit)?, factor)))?;
        let threshold = Threshold {
            per_second: digits
                .parse::<u64>()
                .ok()?
                .checked_mul(factor)
                .filter(|rate| *rate > 0)?,
            wait: Duration::from_millis(ms.parse().ok().filter(|ms| *ms <= DELAY_MS_MAX)?),
        };
        let previous = match action {
            "delay" => self.delay.replace(threshold),
            "reject" => self.reject.replace(threshold),
            _ => return None,
        };
        previous.is_none().then_some(self)
    }
}

impl FromStr for Throttling {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split_terminator(',').try_fold(Self::default(), Self::add).ok_or_else(|| {
            format!("RATE*delay*MS, RATE*reject*MS or both, as in 30K*delay*100,40K*reject*200, with at most {DELAY_MS_MAX} ms")
        })
    }
}

impl fmt::Display for Throttling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [("delay", self.delay), ("reject", self.reject)].into_iter();
        let parts = parts.filter_map(|(action, one)| {
            Some(format!(
                "{}*{action}*{}",
                one?.per_second,
                one?.wait.as_millis()
            ))
        });
        f.write_str(&parts.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notation_of_pegasus_is_read() {
        let shown = |text: &str| text.parse::<Throttling>().map(|one| one.to_string());
        assert_eq!(
            shown("2M*reject*0,30K*delay*100").unwrap(),
            "30000*delay*100,2000000*reject*0"
        );
        assert_eq!(shown("").unwrap(), "");
        for wrong in [
            "0*delay*1",
            "1*delay",
            "1*drop*1",
            "1*delay*60001",
            "1*delay*1,2*delay*1",
        ] {
            assert!(shown(wrong).is_err(), "{wrong}");
        }
    }
}
