//! The content of a key that readers do not see, because it has expired or lost (merge-model.md, rules 11 and 24).

use crate::codec::{DecodeError, Reader, put_varint};
use crate::generation::Span;
use crate::origin::{Origin, OriginIndex, Origins};
use crate::stamp::{NEVER, Stamp, is_generation};
use smallvec::SmallVec;

/// No content.
pub(crate) static NOTHING: Hidden = Hidden::up_to(0);
/// All content.
pub(crate) static EVERYTHING: Hidden = Hidden::up_to(NEVER);

/// A selection of the writes and contributions of one key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hidden {
    /// Content has expired up to this stamp, unless its origin is an exception.
    upto: Stamp,
    rivalry: Option<Box<Rivalry>>,
}

/// What is hidden only while a key has several generations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rivalry {
    /// Content has lost if its stamp is an earlier generation.
    pub(crate) winner: Stamp,
    /// The stamps of further content that has lost.
    pub(crate) losers: SmallVec<Stamp, 2>,
    /// The origins whose content has expired up to another stamp than the rest.
    pub(crate) exceptions: SmallVec<(OriginIndex, Stamp), 2>,
}

impl Hidden {
    /// Selects the content that is stamped up to `upto`.
    #[inline]
    pub const fn up_to(upto: Stamp) -> Self {
        Self {
            upto,
            rivalry: None,
        }
    }

    pub(crate) fn new(upto: Stamp, mut rivalry: Rivalry) -> Self {
        rivalry.exceptions.retain(|(_, other)| *other != upto);
        let rivalry = (rivalry != Rivalry::default()).then(|| Box::new(rivalry));
        Self { upto, rivalry }
    }

    /// Whether all content is visible.
    #[inline]
    pub fn is_nothing(&self) -> bool {
        self.upto == 0 && self.rivalry.is_none()
    }

    /// Whether any deadline has passed.
    #[inline]
    pub fn has_expired(&self) -> bool {
        self.most() > 0
    }

    /// Whether one stamp tells all that is hidden.
    #[inline]
    pub(crate) fn is_uniform(&self) -> bool {
        self.rivalry.is_none()
    }

    /// Whether a write or contribution is visible.
    #[inline]
    pub(crate) fn shows(&self, origin: OriginIndex, stamp: Stamp) -> bool {
        let Some(rivalry) = &self.rivalry else {
            return stamp > self.upto;
        };
        let mut exceptions = rivalry.exceptions.iter();
        let exception = exceptions.find(|(whose, _)| *whose == origin);
        let has_lost =
            (is_generation(stamp) && stamp < rivalry.winner) || rivalry.losers.contains(&stamp);
        !has_lost && stamp > exception.map_or(self.upto, |(_, upto)| *upto)
    }

    fn exceptions(&self) -> impl Iterator<Item = Stamp> {
        let all = self.rivalry.iter().flat_map(|it| &it.exceptions);
        all.map(|(_, upto)| *upto)
    }

    /// Returns the stamp up to which all content is hidden.
    #[inline]
    pub fn least(&self) -> Stamp {
        self.exceptions().fold(self.upto, Stamp::min)
    }

    /// Returns the stamp after which no content has expired.
    #[inline]
    pub(crate) fn most(&self) -> Stamp {
        self.exceptions().fold(self.upto, Stamp::max)
    }
}

/// The operand of [`Effect::Discard`](crate::Effect::Discard).
#[derive(Debug)]
pub(crate) struct Discarded {
    pub(crate) content: Hidden,
    /// The generations whose TTLs stay, unless they have passed.
    pub(crate) kept: Span,
}

impl Discarded {
    /// Returns the encoded form, which has full origins.
    pub(crate) fn encode(content: &Hidden, kept: Span, origins: &Origins) -> Vec<u8> {
        let rivalry = content.rivalry.as_deref().cloned().unwrap_or_default();
        let mut out = Vec::new();
        kept.encode(&mut out);
        put_varint(&mut out, content.upto);
        put_varint(&mut out, rivalry.winner);
        put_varint(&mut out, rivalry.losers.len() as u64);
        for stamp in rivalry.losers {
            put_varint(&mut out, stamp);
        }
        for (origin, upto) in rivalry.exceptions {
            origins.named(origin).encode(&mut out);
            put_varint(&mut out, upto);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8], origins: &Origins) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let kept = Span::decode(&mut reader)?;
        let upto = reader.varint("end of the expired content")?;
        let mut rivalry = Rivalry {
            winner: reader.varint("winning generation")?,
            ..Rivalry::default()
        };
        for _ in 0..reader.varint("number of losers")? {
            rivalry.losers.push(reader.varint("losing generation")?);
        }
        while !reader.is_empty() {
            let origin = origins.get(&Origin::decode(&mut reader)?);
            let upto = reader.varint("end of the expired content")?;
            rivalry.exceptions.extend(origin.map(|it| (it, upto)));
        }
        let content = Hidden::new(upto, rivalry);
        Ok(Self { content, kept })
    }
}
