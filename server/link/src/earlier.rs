//! The versions of the link protocol, by which a session knows what an earlier release understands.
//!
//! A version consists of a *format* and a *revision*. The two sides agree on the format: the receiver offers its latest
//! one in the greeting, and the source answers with the lower of that and its own. The hello then names the receiver's
//! latest version in that format. The source uses a feature if the hello has at least the version that introduced it.
//!
//! Only format 2 has revisions. Each sets one more bit among the flags of the hello, and no bit is left. So each later
//! version is a format. Earlier sources answer its greeting with their own. A tunnel has no greeting, and its source
//! ignores the format, so a hello of a later format must keep the layout and all bits of format 2.

/// The bits that the revisions of format 2 have added to the flags of a hello, in that order.
const REVISION_BITS: [u8; 5] = [1 << 2, 1 << 3, 1 << 4, 1 << 6, 1 << 7];

/// A version of the link protocol. Each one includes all features of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    format: u32,
    revision: u8,
}

impl Version {
    /// Both sides [prove](crate::proof) a secret. Release cad5cd5.
    pub const PROOFS: Self = Self::new(2, 0);
    /// The receiver reports the progress of its group, for which the source reserves log.
    pub const RESERVATIONS: Self = Self::PROOFS;
    /// The receiver takes published messages.
    pub const PUBLICATIONS: Self = Self::PROOFS;
    /// The receiver understands the role in a welcome, and the messages of a leader.
    pub const QUORUM: Self = Self::new(2, 1);
    /// The receiver shows databases under the numbers that `SWAPDB` has given them. Release a98c8d67.
    pub const SWAPS: Self = Self::new(2, 2);
    /// The receiver can decode JSON documents and Bloom filters. Release a2c6e04f.
    pub const MODULE_TYPES: Self = Self::new(2, 3);
    /// The receiver takes records during the scan of a full resync, and can continue one.
    pub const RESUMPTION: Self = Self::new(2, 4);
    /// The receiver answers the questions of an audit.
    pub const AUDITS: Self = Self::new(2, 5);
    /// The receiver can read JSON in the packed form. Release 9b2ca238.
    pub const PACKED_JSON: Self = Self::new(3, 0);
    /// The receiver can repeat a merge from the steps in the log, and reads
    /// [`Message::Chain`](crate::message::Message::Chain).
    pub const MERGE_STEPS: Self = Self::new(4, 0);
    /// A link that needs a secret is encrypted, and the password of a user can be that secret.
    pub const ENCRYPTION: Self = Self::new(5, 0);
    /// The version of this release.
    pub const CURRENT: Self = Self::ENCRYPTION;

    const fn new(format: u32, revision: u8) -> Self {
        Self { format, revision }
    }

    /// Returns the version that a receiver speaks after both sides have agreed on this format.
    pub fn latest_in(format: u32) -> Self {
        Self::decode(format, u8::MAX)
    }

    /// Returns the number that greeting, challenge and hello carry.
    pub const fn format(self) -> u32 {
        self.format
    }

    /// Whether this release can speak it.
    pub fn is_supported(self) -> bool {
        (Self::PROOFS..=Self::CURRENT).contains(&self)
    }

    /// Reads the version from the format and the flags of a hello. A bit counts only with all earlier ones.
    pub(crate) fn decode(format: u32, flags: u8) -> Self {
        if format != Self::PROOFS.format {
            return Self::new(format, 0);
        }
        let set = REVISION_BITS.into_iter().take_while(|bit| flags & bit != 0);
        Self::new(format, set.count() as u8)
    }

    /// Returns the flags by which a hello announces this version.
    pub(crate) fn flags(self) -> u8 {
        let revision = usize::from(self.min(Self::AUDITS).revision);
        REVISION_BITS[..revision].iter().sum()
    }
}
