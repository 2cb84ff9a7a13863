//! Progress of the initial lists by namespace, so that an inaccessible namespace blocks no other.

use parking_lot::RwLock;
use tokio::sync::watch;

/// Progress of an initial list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    Pending,
    /// The API server rejects the list: the namespace or the permission is missing.
    Refused,
    Done,
}

/// The lists of all streams, by namespace; `None` for those of the whole cluster.
#[derive(Debug, Default)]
pub(crate) struct Listings {
    all: RwLock<Vec<(Option<String>, watch::Receiver<Listing>)>>,
}

impl Listings {
    /// Registers a list, and returns the sender for its progress.
    pub(crate) fn add(&self, namespace: Option<&str>) -> watch::Sender<Listing> {
        let (sender, receiver) = watch::channel(Listing::Pending);
        let mut all = self.all.write();
        all.push((namespace.map(str::to_string), receiver));
        sender
    }

    fn of(&self, namespace: Option<&str>) -> Vec<watch::Receiver<Listing>> {
        let all = self.all.read();
        let concerns =
            |of: &Option<String>| namespace.is_none() || of.is_none() || of.as_deref() == namespace;
        let lists = all.iter().filter(|(of, _)| concerns(of));
        lists.map(|(_, list)| list.clone()).collect()
    }

    /// Waits until every list is complete or refused.
    pub(crate) async fn settled(&self) {
        for mut list in self.of(None) {
            if list
                .wait_for(|list| *list != Listing::Pending)
                .await
                .is_err()
            {
                tracing::error!("a watch ended");
            }
        }
    }

    /// Waits until all lists of a namespace are complete.
    pub(crate) async fn complete(&self, namespace: &str) {
        for mut list in self.of(Some(namespace)) {
            if list.wait_for(|list| *list == Listing::Done).await.is_err() {
                tracing::error!("a watch ended");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_namespace_that_cannot_be_listed_blocks_no_other() {
        let listings = Listings::default();
        let (gone, here) = (listings.add(Some("gone")), listings.add(Some("here")));
        here.send_replace(Listing::Done);
        assert!(listings.settled().now_or_never().is_none());
        gone.send_replace(Listing::Refused);
        assert!(listings.settled().now_or_never().is_some());
        assert!(listings.complete("here").now_or_never().is_some());
        assert!(listings.complete("gone").now_or_never().is_none());
        gone.send_replace(Listing::Done);
        assert!(
            listings.complete("gone").now_or_never().is_some(),
            "it came back"
        );
    }

    #[test]
    fn lists_of_the_whole_cluster_concern_every_namespace() {
        let listings = Listings::default();
        let nodes = listings.add(None);
        assert!(listings.complete("here").now_or_never().is_none());
        nodes.send_replace(Listing::Done);
        assert!(listings.complete("here").now_or_never().is_some());
    }
}
