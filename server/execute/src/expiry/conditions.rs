//! The options NX, XX, GT and LT of the EXPIRE and HEXPIRE families.

use crate::argument::keyword;
use crate::refusal::Refusal;

/// Conditions under which a new expiry is set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "four independent options")]
pub(crate) struct Conditions {
    /// NX: there is no expiry yet.
    none: bool,
    /// XX: there is an expiry.
    some: bool,
    /// GT: the new expiry is later. No expiry counts as infinitely late.
    later: bool,
    /// LT: the new expiry is earlier.
    earlier: bool,
}

impl Conditions {
    /// Parses the options like `parseExtendedExpireArgumentsOrReply` in Redis' `expire.c`. The outer error is an
    /// unknown option, which the error reply quotes.
    pub(crate) fn parse<'a>(options: &[&'a [u8]]) -> Result<Result<Self, Refusal>, &'a [u8]> {
        let mut parsed = Self::default();
        for option in options {
            let conditions = [
                ("nx", &mut parsed.none),
                ("xx", &mut parsed.some),
                ("gt", &mut parsed.later),
                ("lt", &mut parsed.earlier),
            ];
            *keyword(option, conditions).ok_or(*option)? = true;
        }
        Ok(
            if parsed.none && (parsed.some || parsed.later || parsed.earlier) {
                Err(Refusal::ExpireConditions)
            } else if parsed.later && parsed.earlier {
                Err(Refusal::ExpireOrders)
            } else {
                Ok(parsed)
            },
        )
    }

    pub(crate) fn hold(self, old_ms: Option<u64>, new_ms: i64) -> bool {
        let old_ms = old_ms.map(|old| old as i64);
        !(self.none && old_ms.is_some()
            || self.some && old_ms.is_none()
            || self.later && old_ms.is_none_or(|old| new_ms <= old)
            || self.earlier && old_ms.is_some_and(|old| new_ms >= old))
    }
}
