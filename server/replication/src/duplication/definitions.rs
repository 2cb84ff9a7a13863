//! Carries users and functions over the control connection. `moves/clusters.rs` reads and merges them.
//!
//! Each report has a `Notice` for each kind. A gateway that accepts a kind names its version, and the other one sends
//! its own definitions if it has agreed to that, and its version differs.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tandem_link::duplication::Catalog;
use tandem_lock::Mutex;
use tandem_proto::status::duplication::DefinitionKind;

/// Interval at which the same definitions are sent again, while the other side's version stays different.
const REPEAT_PERIOD: Duration = Duration::from_secs(30);
/// Largest size of the definitions of one kind, as JSON. A report has to hold both kinds and the summaries.
pub const BYTES_MAX: usize = 6 << 20;

/// The local definitions of one kind.
#[derive(Debug, Clone)]
pub struct Local {
    /// Digest of those that are in effect.
    pub contents: String,
    /// Digest of their stamps; `None` while they have none.
    pub version: Option<String>,
    /// The definitions and their stamps, from [`to_text`]; `None` if they cannot be sent.
    pub encoded: Option<String>,
}

/// The part of a report about one kind.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notice {
    contents: String,
    /// Present if the sender accepts definitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// The sender's definitions, with one character for each byte.
    #[serde(skip_serializing_if = "Option::is_none")]
    encoded: Option<String>,
}

/// Notices by the name of their kind, so that a later release can add kinds.
pub(super) type Notices = BTreeMap<String, Notice>;

/// For each kind, both versions at the time that one connection has last sent it, and that time.
pub(super) type Sent = BTreeMap<DefinitionKind, ([String; 2], Instant)>;

#[derive(Debug, Default)]
struct Contents {
    local: BTreeMap<DefinitionKind, Local>,
    /// The last notices of each cluster, without its definitions.
    heard: BTreeMap<String, Notices>,
    /// Definitions that wait to be merged, by cluster and kind.
    received: BTreeMap<(String, DefinitionKind), Vec<u8>>,
}

/// The definitions on their way between the control connections and the system database.
#[derive(Debug, Default)]
pub struct Mailbox(Mutex<Contents>);

impl Mailbox {
    /// Replaces the local definitions.
    pub fn publish(&self, local: BTreeMap<DefinitionKind, Local>) {
        self.0.lock().local = local;
    }

    /// Takes the definitions that have arrived, and that this cluster accepts from their sender.
    pub fn take(&self, catalog: &Catalog) -> Vec<(DefinitionKind, Vec<u8>)> {
        let received = std::mem::take(&mut self.0.lock().received);
        let accepted = received.into_iter().filter(|((remote, kind), _)| {
            let [_, accepted] = catalog.shared_definitions(remote);
            accepted.contains(kind)
        });
        accepted.map(|((_, kind), bytes)| (kind, bytes)).collect()
    }

    /// Returns the notices for the next report to a cluster.
    pub(super) fn notices(&self, catalog: &Catalog, remote: &str, sent: &mut Sent) -> Notices {
        let [offered, accepted] = catalog.shared_definitions(remote);
        let contents = self.0.lock();
        let mut notices = Notices::new();
        for (kind, local) in &contents.local {
            let mut notice = Notice {
                contents: local.contents.clone(),
                version: local.version.clone().filter(|_| accepted.contains(kind)),
                encoded: None,
            };
            let heard = contents.heard.get(remote);
            let theirs = heard.and_then(|all| all.get(kind.as_str())?.version.as_ref());
            match local.version.as_ref().zip(theirs) {
                Some((own, theirs)) if own != theirs && offered.contains(kind) => {
                    let versions = [own.clone(), theirs.clone()];
                    let is_repeated = sent
                        .get(kind)
                        .is_some_and(|(old, at)| *old == versions && at.elapsed() < REPEAT_PERIOD);
                    if !is_repeated {
                        sent.insert(*kind, (versions, Instant::now()));
                        notice.encoded.clone_from(&local.encoded);
                    }
                }
                _ => drop(sent.remove(kind)),
            }
            notices.insert(kind.as_str().to_owned(), notice);
        }
        notices
    }

    /// Stores the notices in a report of a cluster.
    pub(super) fn hear(&self, remote: &str, mut notices: Notices) {
        let mut contents = self.0.lock();
        for kind in DefinitionKind::ALL {
            let notice = notices.get_mut(kind.as_str());
            if let Some(text) = notice.and_then(|it| it.encoded.take()) {
                let bytes = text.chars().map(|one| one as u8).collect();
                contents.received.insert((remote.to_owned(), kind), bytes);
            }
        }
        contents.heard.insert(remote.to_owned(), notices);
    }

    /// Returns the kinds that differ from those of a cluster, or `None` if either side has not described its own.
    pub(super) fn differing(&self, remote: &str) -> Option<BTreeSet<DefinitionKind>> {
        let contents = self.0.lock();
        let mut differing = BTreeSet::new();
        for kind in DefinitionKind::ALL {
            let theirs = contents.heard.get(remote)?.get(kind.as_str())?;
            if contents.local.get(&kind)?.contents != theirs.contents {
                differing.insert(kind);
            }
        }
        Some(differing)
    }
}

/// Returns encoded definitions in the form of a report, or `None` if they exceed [`BYTES_MAX`].
pub fn to_text(bytes: &[u8]) -> Option<String> {
    let text: String = bytes.iter().copied().map(char::from).collect();
    let json = serde_json::to_vec(&text).ok()?;
    (json.len() <= BYTES_MAX).then_some(text)
}
