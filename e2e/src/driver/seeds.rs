//! The seeds of a run, from `TANDEM_DRIVER_SEED` and `TANDEM_DRIVER_MINUTES`.

use std::time::{Duration, Instant};

use anyhow::Result;
use tandem_support::tier::number;

/// The seeds that a run plays. A seed fixes the choices, but not their timing.
#[derive(Debug)]
pub struct Seeds {
    first: Option<u64>,
    /// Time after which no further seed begins.
    pub duration: Option<Duration>,
}

impl Seeds {
    /// Reads the variables.
    pub fn from_environment() -> Result<Self> {
        Ok(Self {
            first: number("TANDEM_DRIVER_SEED")?,
            duration: number("TANDEM_DRIVER_MINUTES")?.map(Duration::from_mins),
        })
    }

    /// Returns the requested seeds, or else the `fixed` ones. Those of a timed run are consecutive, so that the
    /// resources take turns, and at least as many as the fixed ones.
    pub fn or(&self, fixed: Vec<u64>) -> Box<dyn Iterator<Item = u64>> {
        match (self.first, self.duration) {
            (None, None) => Box::new(fixed.into_iter()),
            (Some(seed), None) => Box::new(std::iter::once(seed)),
            (first, Some(duration)) => {
                let first = first.unwrap_or_else(|| fastrand::u32(..).into());
                let begun = Instant::now();
                let count_min = fixed.len() as u64;
                let is_due =
                    move |seed: &u64| seed - first < count_min || begun.elapsed() < duration;
                Box::new((first..=u64::MAX).take_while(is_due))
            }
        }
    }
}
