//! Decides where a link belongs.
//!
//! An epoch has one primary. So the epoch of a replica names its source, and only the operator or an election gives it
//! another one. A link between masters belongs to the other group's latest primary, once that accepts writes.

use super::card::Card;
use super::table::Neighbours;
use tandem_proto::status::LinkKind;
use tandem_proto::{Address, Epoch, InstanceId, ServerId};

/// A link that this instance dials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkView {
    /// Its purpose.
    pub kind: LinkKind,
    /// The group that it should lead to.
    pub server_id: ServerId,
    /// The own epoch for a replica. For a peer, the epoch of the last source.
    pub epoch: Epoch,
    /// The source, while the link works.
    pub source: Option<InstanceId>,
}

impl Neighbours {
    /// Returns the card of the latest primary of a group that was accepting writes.
    pub fn primary_of(&self, server_id: ServerId) -> Option<&Card> {
        let cards = self.cards().map(|(_, card)| card);
        let writers = cards.filter(|it| it.server_id == server_id && it.is_writing);
        writers.max_by_key(|it| it.primary_of)
    }

    /// Whether a link is down, or is known to lead to the wrong instance.
    pub fn is_astray(&self, link: &LinkView) -> bool {
        let Some(source) = &link.source else {
            return true;
        };
        self.card_of(source)
            .is_some_and(|it| it.primary_of.is_none())
            || self.source_for(link).is_some_and(|it| it != source)
    }

    /// Whether a link is to be pointed at an instance that has just answered. A remembered card is not enough, because
    /// the operator may know of a later primary.
    pub fn redirects(&self, link: &LinkView, answerer: &InstanceId) -> bool {
        link.source.as_ref() != Some(answerer) && self.source_for(link) == Some(answerer)
    }

    /// Whether a link must not be made with the instance that has answered at its address.
    ///
    /// Another id of the data set does not prove that: a new instance has its own, until its first link. So the
    /// deployment decides. Without one, a replica refuses an unknown data set at the address of a neighbour, and also
    /// while its primary answers elsewhere, because the link moves later than the address.
    pub fn is_stranger(&self, kind: LinkKind, at: &Address, card: &Card) -> bool {
        let own = self.card();
        if !own.deployment.is_empty() && !card.deployment.is_empty() {
            return own.deployment != card.deployment;
        }
        let has_primary = self.cards().any(|(_, it)| {
            it.server_id == own.server_id
                && it.primary_of.is_some()
                && !self.is_missing(&it.instance_id)
        });
        kind == LinkKind::Replica
            && own.cluster_id != card.cluster_id
            && self.address_of(&card.instance_id).is_none()
            && (has_primary || self.all().iter().any(|it| it.address == *at))
    }

    fn source_for(&self, link: &LinkView) -> Option<&InstanceId> {
        let epoch = Some(link.epoch);
        let mut cards = self.cards().map(|(_, card)| card);
        let card = match link.kind {
            LinkKind::Replica => {
                cards.find(|it| it.server_id == link.server_id && it.primary_of == epoch)
            }
            LinkKind::Peer => self
                .primary_of(link.server_id)
                .filter(|it| it.primary_of >= epoch),
            LinkKind::Handover => None,
        };
        card.map(|it| &it.instance_id)
    }
}
