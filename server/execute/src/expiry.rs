//! Converts the times in arguments and replies. Expiry uses the clock of the instance, but clients give Unix times by
//! the wall clock, so those are translated in both directions.

pub(crate) mod conditions;
pub(crate) mod fields;

use crate::argument::{integer, keyword};
use crate::refusal::Refusal;
use tandem_merge::Draft;
use tandem_merge::stamp::{Stamp, deadline_of_ms, ms_of};

/// The current time on both clocks, in Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Present {
    /// Time on the clock of the instance, which does not jump. Deadlines refer to this clock.
    pub(crate) now_ms: u64,
    /// Time on the wall clock.
    pub(crate) wall_ms: u64,
}

impl Present {
    /// Converts a client's Unix time to the clock of the instance.
    fn moment_ms(self, unix_ms: i64) -> Option<i64> {
        let ahead_ms = self.now_ms as i64 - self.wall_ms as i64;
        unix_ms.checked_add(ahead_ms)
    }

    /// Returns the deadline for a Unix time.
    pub(crate) fn deadline_at(self, unix_ms: i64) -> Stamp {
        deadline_of_ms(self.moment_ms(unix_ms).unwrap_or(unix_ms).max(0) as u64)
    }

    /// Converts a time on the clock of the instance to a client's Unix time.
    pub(crate) fn unix_ms(self, moment_ms: u64) -> u64 {
        (moment_ms + self.wall_ms).saturating_sub(self.now_ms)
    }
}

/// An option that changes the expiry of a key or of fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiryOption<'a> {
    /// KEEPTTL
    Keep,
    /// PERSIST
    Persist,
    /// EX, PX, EXAT, PXAT with their argument.
    At(TimeForm, &'a [u8]),
}

/// Unit and reference point of a time argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeForm {
    /// Seconds from now: EX, EXPIRE.
    Seconds,
    /// Milliseconds from now: PX, PEXPIRE.
    Milliseconds,
    /// Unix time in seconds: EXAT, EXPIREAT.
    UnixSeconds,
    /// Unix time in milliseconds: PXAT, PEXPIREAT.
    UnixMilliseconds,
}

impl TimeForm {
    /// Whether the time is relative to now.
    pub(crate) fn is_relative(self) -> bool {
        matches!(self, Self::Seconds | Self::Milliseconds)
    }

    fn is_seconds(self) -> bool {
        matches!(self, Self::Seconds | Self::UnixSeconds)
    }

    /// Parses a time argument of `command`, and converts it to the clock of the instance. The result may be in the
    /// past, or negative.
    pub(crate) fn moment_ms(
        self,
        text: &[u8],
        present: Present,
        command: &'static str,
    ) -> Result<i64, Refusal> {
        let value = integer(text)?;
        self.convert(value, present)
            .ok_or(Refusal::ExpireTime(command))
    }

    /// Like [`moment_ms`](Self::moment_ms), but the argument must be positive, as for SET.
    pub(crate) fn positive_moment_ms(
        self,
        text: &[u8],
        present: Present,
        command: &'static str,
    ) -> Result<i64, Refusal> {
        let value = integer(text)?;
        let moment = if value > 0 {
            self.convert(value, present)
        } else {
            None
        };
        moment.ok_or(Refusal::ExpireTime(command))
    }

    fn convert(self, value: i64, present: Present) -> Option<i64> {
        let value = if self.is_seconds() {
            value.checked_mul(1000)?
        } else {
            value
        };
        if self.is_relative() {
            value.checked_add_unsigned(present.now_ms)
        } else {
            present.moment_ms(value)
        }
    }
}

/// Parses EX, PX, EXAT or PXAT.
pub(crate) fn time_form(option: &[u8]) -> Option<TimeForm> {
    let forms = [
        ("ex", TimeForm::Seconds),
        ("px", TimeForm::Milliseconds),
        ("exat", TimeForm::UnixSeconds),
        ("pxat", TimeForm::UnixMilliseconds),
    ];
    keyword(option, forms)
}

/// Whether a time has been reached, so that setting it as the expiry deletes the key.
pub(crate) fn is_due(moment_ms: i64, now: Stamp) -> bool {
    u64::try_from(moment_ms).map_or(true, |moment| moment <= ms_of(now))
}

/// Sets the expiry of a key. A time that has been reached deletes the key.
pub(crate) fn expire_at(key: &[u8], end_ms: i64, draft: &mut Draft<'_>) {
    if is_due(end_ms, draft.now()) {
        draft.delete(key);
    } else {
        draft.expire(key, deadline_of_ms(end_ms as u64));
    }
}

/// Unit and reference point of the reply of a command of the TTL family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeLeft {
    /// TTL: seconds from now, rounded.
    Seconds,
    /// PTTL: milliseconds from now.
    Milliseconds,
    /// EXPIRETIME: Unix time in seconds, rounded.
    UnixSeconds,
    /// PEXPIRETIME: Unix time in milliseconds.
    UnixMilliseconds,
}

/// Returns the reply of a command of the TTL family.
pub(crate) fn ttl_reply(
    exists: bool,
    end_ms: Option<u64>,
    form: TimeLeft,
    present: Present,
) -> i64 {
    let Some(end_ms) = end_ms.filter(|_| exists) else {
        return if exists { -1 } else { -2 };
    };
    let left_ms = end_ms.saturating_sub(present.now_ms);
    let shown = match form {
        TimeLeft::Seconds => (left_ms + 500) / 1000,
        TimeLeft::Milliseconds => left_ms,
        TimeLeft::UnixSeconds => (present.unix_ms(end_ms) + 500) / 1000,
        TimeLeft::UnixMilliseconds => present.unix_ms(end_ms),
    };
    shown as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRESENT: Present = Present {
        now_ms: 1_700_000_000_000,
        wall_ms: 1_700_000_000_000,
    };

    #[test]
    fn times_become_unix_milliseconds() {
        let moment = |form: TimeForm, text: &str| form.moment_ms(text.as_bytes(), PRESENT, "x");
        assert_eq!(moment(TimeForm::Seconds, "10"), Ok(1_700_000_010_000));
        assert_eq!(moment(TimeForm::Milliseconds, "-10"), Ok(1_699_999_999_990));
        assert_eq!(moment(TimeForm::UnixSeconds, "10"), Ok(10_000));
        assert_eq!(moment(TimeForm::UnixMilliseconds, "-10"), Ok(-10));
        assert_eq!(moment(TimeForm::Seconds, "ten"), Err(Refusal::NotInteger));
        let max = i64::MAX.to_string();
        for form in [
            TimeForm::Seconds,
            TimeForm::Milliseconds,
            TimeForm::UnixSeconds,
        ] {
            assert_eq!(
                moment(form, &max),
                Err(Refusal::ExpireTime("x")),
                "{form:?}"
            );
        }
        assert_eq!(moment(TimeForm::UnixMilliseconds, &max), Ok(i64::MAX));
    }

    #[test]
    fn an_expiry_of_set_must_be_positive() {
        let moment =
            |text: &str| TimeForm::Seconds.positive_moment_ms(text.as_bytes(), PRESENT, "x");
        assert_eq!(moment("1"), Ok(1_700_000_001_000));
        assert_eq!(moment("0"), Err(Refusal::ExpireTime("x")));
        assert_eq!(moment("-1"), Err(Refusal::ExpireTime("x")));
    }

    #[test]
    fn a_time_is_due_from_its_own_millisecond_on() {
        let due = |moment_ms| is_due(moment_ms, tandem_merge::stamp::stamp_of_ms(PRESENT.now_ms));
        assert!(due(-1));
        assert!(due(1_700_000_000_000));
        assert!(!due(1_700_000_000_001));
    }

    #[test]
    fn only_unix_times_follow_the_wall_clock() {
        // The wall clock has just jumped forward by an hour.
        let present = Present {
            wall_ms: PRESENT.wall_ms + 3_600_000,
            ..PRESENT
        };
        let moment = |form: TimeForm, text: &str| form.moment_ms(text.as_bytes(), present, "x");
        assert_eq!(moment(TimeForm::Seconds, "10"), Ok(1_700_000_010_000));
        let unix_s = (present.wall_ms / 1000 + 10).to_string();
        assert_eq!(
            moment(TimeForm::UnixSeconds, &unix_s),
            Ok(1_700_000_010_000)
        );
        assert_eq!(present.unix_ms(1_700_000_010_000), present.wall_ms + 10_000);
    }
}
