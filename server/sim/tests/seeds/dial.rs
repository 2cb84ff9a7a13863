//! Addresses, and the links that an instance is configured to dial.

use tandem_link::FullMode;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{Address, Epoch, InstanceId};

const HOST: &str = "sim";
const FIRST_PORT: u16 = 7000;

/// Returns the address of the instance with this index.
pub(crate) fn address(at: usize) -> Address {
    Address {
        host: HOST.to_owned(),
        port: FIRST_PORT + at as u16,
    }
}

/// Returns the index of the instance that listens on a port.
pub(crate) fn index(port: u16) -> usize {
    usize::from(port - FIRST_PORT)
}

/// A link to a primary or a peer. It outlasts its connections.
#[derive(Debug, Clone)]
pub(crate) struct Dial {
    pub(crate) kind: LinkKind,
    /// Incarnation and run of the receiver. The link is replaced when one changes.
    pub(crate) under: (u64, u64),
    pub(crate) requested_resync: Option<FullMode>,
    pub(crate) state: LinkState,
    pub(crate) reason: String,
    /// Instance id that the source has named.
    pub(crate) source_id: InstanceId,
    pub(crate) source_epoch: Epoch,
    /// Uptime at the last message of the source.
    pub(crate) heard_ms: Option<u64>,
}

impl Dial {
    pub(crate) fn new(kind: LinkKind, under: (u64, u64), heard_ms: Option<u64>) -> Self {
        Self {
            kind,
            under,
            requested_resync: None,
            state: LinkState::Connecting,
            reason: String::new(),
            source_id: InstanceId::default(),
            source_epoch: Epoch::NONE,
            heard_ms,
        }
    }
}

/// A handover that is in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pull {
    /// A promotion waits for it. It ends with the first refusal.
    BeforePromotion,
    /// A replica is ahead of its primary. It ends after this many refusals.
    InBackground { tries: u32 },
}
