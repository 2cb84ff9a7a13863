//! The requests that voters send to each other's link ports.

use crate::links::Links;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::election::Notice;
use tandem_proto::status::quorum::{Ballot, Charter, Term};
use tandem_proto::{Address, InstanceId};
use tokio::task::JoinSet;

/// A request to another instance of the group. It may arrive twice.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Exchanges notices.
    Notice(Box<Notice>),
    /// Asks it to promise this term to the caller. The answer is a [`SealReply`].
    Seal(Term),
    /// Asks it to store a charter. The answer says whether that has succeeded.
    Adopt(Box<Charter>),
    /// Asks a listed instance to follow the caller, which leads this term at this address.
    Follow(Term, Address),
    /// Asks for its `replica-priority`.
    Priority,
}

/// A ballot, or the error reply that `TANDEM QUORUM SEAL` would get.
pub(super) type SealReply = Result<Ballot, String>;

/// Sends a request to these instances side by side, except for this one. Returns the answers that arrive in time.
pub(super) async fn ask_all<A: DeserializeOwned + Send + 'static>(
    links: &Arc<Links>,
    mut ids: Vec<InstanceId>,
    request: &Request,
    timeout: Duration,
) -> BTreeMap<InstanceId, A> {
    ids.retain(|id| id != links.shared.instance.quorum.id());
    let mut asked = JoinSet::new();
    for id in ids {
        let links = Arc::clone(links);
        let request = request.clone();
        asked.spawn(async move {
            let answer: A = links.call(&id, &request, timeout).await.ok()?;
            Some((id, answer))
        });
    }
    let mut answers = BTreeMap::new();
    while let Some(answer) = asked.join_next().await {
        answers.extend(answer.ok().flatten());
    }
    answers
}
