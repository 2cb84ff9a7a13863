//! The optional commands and the peculiarities of a server.

use super::pika::{Pika, SeveralTypes};
use crate::exchange::info_field;

#[derive(Clone, Copy, Default)]
pub(crate) enum Product {
    /// Redis, or a server that behaves like it.
    #[default]
    Redis,
    /// Tandem, which may appear as a node of a cluster without being one.
    Tandem,
    Kvrocks,
    Pika(Pika),
}

impl Product {
    /// Recognizes a server by its reply to `INFO server`.
    pub(super) fn of(info: &str, several_types: SeveralTypes) -> Self {
        if info_field(info, "tandem_version").is_some() {
            Self::Tandem
        } else if info_field(info, "kvrocks_version").is_some() {
            Self::Kvrocks
        } else if let Some(version) = info_field(info, "pika_version") {
            Self::Pika(Pika::new(version, several_types))
        } else {
            Self::Redis
        }
    }
}

#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Dialect {
    pub(crate) product: Product,
    /// Whether it has `PEXPIRETIME`. Otherwise, expiry times are estimated from `PTTL`.
    pub(crate) has_expiry_time: bool,
    pub(crate) has_field_expiry: bool,
    /// The command that reads the expiry times of the members of a set, if they can have any.
    pub(crate) member_expiry: Option<&'static str>,
    /// Whether it reports and accepts the late entries of consumer groups.
    pub(crate) has_late_entries: bool,
    /// Whether the counters of streams are left out, because the server that gets them cannot set them.
    pub(crate) omits_stream_counters: bool,
}

impl Dialect {
    pub(crate) fn is_tandem(self) -> bool {
        matches!(self.product, Product::Tandem)
    }

    pub(crate) fn is_kvrocks(self) -> bool {
        matches!(self.product, Product::Kvrocks)
    }

    pub(crate) fn pika(self) -> Option<Pika> {
        match self.product {
            Product::Pika(pika) => Some(pika),
            _ => None,
        }
    }

    /// Whether an expiry time that is written to it is read back exactly.
    pub(crate) fn keeps_exact_expiry(self) -> bool {
        self.has_expiry_time && self.pika().is_none()
    }

    /// Whether `DBSIZE` and `INFO keyspace` are current. Kvrocks and Pika report the result of an earlier scan.
    pub(crate) fn counts_keys(self) -> bool {
        matches!(self.product, Product::Redis | Product::Tandem)
    }
}
