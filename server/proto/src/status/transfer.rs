//! The progress of a full resync, as its receiver estimates it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Progress of a full resync, over all its databases. Sizes are those before compression.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TransferStatus {
    /// Estimated size of all data.
    pub total_bytes: u64,
    /// Size of the data that the scan has passed, whether it was sent or the receiver had it already.
    pub done_bytes: u64,
    /// Size of the data that was sent over the current connection.
    pub received_bytes: u64,
    /// Time until the end of the scan at the recent rate; `None` if it is unknown.
    pub seconds_left: Option<u64>,
}

impl TransferStatus {
    /// Returns the share that is done. It is at most 99, because a complete transfer has no status.
    pub fn percent(&self) -> u64 {
        (self.done_bytes.saturating_mul(100) / self.total_bytes.max(1)).min(99)
    }

    /// Returns the estimated size of the data that the scan has not reached.
    pub fn left_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.done_bytes)
    }
}

impl fmt::Display for TransferStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", self.percent())?;
        match self.seconds_left {
            None => Ok(()),
            Some(left @ 3600..) => write!(f, ", {} h {} min left", left / 3600, left / 60 % 60),
            Some(left) => write!(f, ", {} min {} s left", left / 60, left % 60),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_the_share_and_the_time_left() {
        for (done_bytes, total_bytes, seconds_left, text) in [
            (0, 0, None, "0 %"),
            (21, 50, Some(190), "42 %, 3 min 10 s left"),
            (1, 50, Some(7500), "2 %, 2 h 5 min left"),
            (50, 50, None, "99 %"),
        ] {
            let status = TransferStatus {
                total_bytes,
                done_bytes,
                received_bytes: 0,
                seconds_left,
            };
            assert_eq!(status.to_string(), text);
        }
    }
}
