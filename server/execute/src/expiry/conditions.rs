//! The options NX, XX, GT and LT of the EXPIRE and HEXPIRE families.

use crate::argument::is;
use crate::refusal::Refusal;

/// On what a new end depends.
#[derive(Debug, Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "four options, each given or not"
)]
pub(crate) struct Conditions {
    /// NX: the key has no end yet.
    none: bool,
    /// XX: it has one.
    some: bool,
    /// GT: the new one is later; no end at all is the latest.
    later: bool,
    /// LT: the new one is earlier.
    earlier: bool,
}

impl Conditions {
    /// `parseExtendedExpireArgumentsOrReply` in Redis' `expire.c`. The option that does not exist
    /// comes back, since its error repeats it.
    pub(crate) fn parse<'a>(options: &[&'a [u8]]) -> Result<Result<Self, Refusal>, &'a [u8]> {
        let mut parsed = Self::default();
        for option in options {
            let condition = [
                ("nx", &mut parsed.none),
                ("xx", &mut parsed.some),
                ("gt", &mut parsed.later),
                ("lt", &mut parsed.earlier),
            ]
            .into_iter()
            .find(|(name, _)| is(option, name));
            let Some((_, condition)) = condition else {
                return Err(option);
            };
            *condition = true;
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
