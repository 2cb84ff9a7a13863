//! The frame of a call and of its reply. Calls have connections of their own, on which the first takes the place of a
//! hello.

use serde::{Deserialize, Serialize};
use tandem_proto::InstanceId;

use super::MessageError;
use super::frame::{close_frame, open_frame};
use super::kind;
use crate::neighbours::Card;

/// Largest frame of a call or a reply, in bytes.
pub const CALL_BYTES_MAX: usize = 1 << 20;

/// The body of a call that asks for the status.
const STATUS: &str = "status";

/// A call or its reply, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// Describes the sender.
    pub card: Card,
    /// The instance that a request is meant for.
    pub to: Option<InstanceId>,
    /// The request or its answer. `None` if only cards are exchanged, or the request was not accepted.
    pub body: Option<String>,
}

impl Call {
    /// Returns a call that asks any instance of the data set for its status.
    pub fn for_status(card: Card) -> Self {
        Self {
            card,
            to: None,
            body: Some(STATUS.to_owned()),
        }
    }

    /// Whether it asks for the status, and comes from the data set or the listed voters of the instance with this card.
    pub fn asks_status_of(&self, own: &Card) -> bool {
        let is_known = self.card.shares_data_with(own) || self.card.is_listed_with(own);
        self.to.is_none() && self.body.as_deref() == Some(STATUS) && is_known
    }

    /// Returns the request, if it is meant for the instance with this card and comes from its group.
    pub fn request_for(&self, own: &Card) -> Option<&str> {
        let is_meant = self.to.as_ref() == Some(&own.instance_id);
        let is_of_group = self.card.shares_data_with(own) && self.card.server_id == own.server_id;
        let is_known = is_of_group || self.card.is_listed_with(own);
        (is_meant && is_known).then_some(self.body.as_deref()?)
    }

    /// Appends the call as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        out.push(kind::CALL);
        serde_json::to_writer(&mut *out, self).expect("a call consists of plain values");
        close_frame(out, at);
    }

    /// Decodes the type and body of a frame; `None` if it has another type.
    pub fn decode(payload: &[u8]) -> Result<Option<Self>, MessageError> {
        let Some(json) = payload.strip_prefix(&[kind::CALL]) else {
            return Ok(None);
        };
        if payload.len() > CALL_BYTES_MAX {
            return Err(MessageError::Call("it is too long".to_owned()));
        }
        let call: Self =
            serde_json::from_slice(json).map_err(|error| MessageError::Call(error.to_string()))?;
        if !call.card.has_valid_hosts() {
            return Err(MessageError::Call("a host is malformed".to_owned()));
        }
        Ok(Some(call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::ServerId;

    #[test]
    fn a_request_reaches_only_the_named_instance_of_the_own_group() {
        let frame = br#"*{"card": {"later": 1}, "to": "", "body": "seal"}"#;
        let call = Call::decode(frame).unwrap().unwrap();
        assert_eq!(call.request_for(&Card::default()), Some("seal"));
        let changes: [fn(&mut Card); 4] = [
            |it| it.instance_id = "other".into(),
            |it| it.cluster_id.push('x'),
            |it| it.deployment.push('x'),
            |it| it.server_id = ServerId(2),
        ];
        for change in changes {
            let mut own = Card::default();
            change(&mut own);
            assert_eq!(call.request_for(&own), None);
        }
    }

    #[test]
    fn the_status_is_told_to_all_groups_of_the_own_data_set_and_to_no_others() {
        let call = Call::for_status(Card::default());
        let mut own = Card {
            server_id: ServerId(2),
            ..Card::default()
        };
        assert!(call.asks_status_of(&own));
        assert_eq!(call.request_for(&Card::default()), None);
        own.cluster_id.push('x');
        assert!(!call.asks_status_of(&own));
    }

    #[test]
    fn a_malformed_host_is_refused() {
        assert!(Call::decode(br#"*{"card": {"host": "a\nb"}}"#).is_err());
    }
}
