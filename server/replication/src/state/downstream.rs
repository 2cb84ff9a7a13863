//! A linked receiver, with the signals for its tasks.

use super::outbox::Outbox;
use super::reports::Reports;
use crate::transport::wire::WireError;
use std::sync::Arc;
use tandem_instance::Instance;
use tandem_link::freshness::Scope;
use tandem_link::source::Receiver;
use tandem_link::{Hello, Version};
use tandem_lock::Mutex;
use tandem_proto::status::LinkKind;
use tokio::sync::{Notify, oneshot};

/// A linked receiver.
#[derive(Debug)]
pub(crate) struct Downstream {
    pub(crate) receiver: Arc<Receiver>,
    /// Wakes the sending task after an ack or a switch.
    pub(crate) wake: Notify,
    /// Published messages that were not sent yet.
    pub(crate) outbox: Outbox,
    /// Answers to its questions how current this instance is.
    pub(crate) reports: Reports,
    /// The run in its hello.
    pub(crate) run: u64,
    pub(crate) scope: Scope,
    /// Version of the protocol on its link.
    pub(crate) version: Version,
    /// Whether its data is compared with this instance's.
    pub(crate) is_audited: bool,
    /// Signals that it has asked for the journal of conflicts.
    pub(crate) conflicts_wanted: Notify,
    /// Takes the answer to the open question of the audit.
    asker: Mutex<Option<oneshot::Sender<Vec<u8>>>>,
    closing: Mutex<Option<String>>,
    close: Notify,
}

impl Downstream {
    pub(crate) fn new(
        instance: &Instance,
        receiver: Arc<Receiver>,
        hello: &Hello,
        scope: Scope,
    ) -> Self {
        Self {
            receiver,
            wake: Notify::new(),
            outbox: Outbox::new(hello),
            reports: Reports::new(instance, hello, scope),
            run: hello.run,
            scope,
            version: hello.version,
            is_audited: hello.kind != LinkKind::Handover,
            conflicts_wanted: Notify::new(),
            asker: Mutex::default(),
            closing: Mutex::default(),
            close: Notify::new(),
        }
    }

    /// Returns the future answer to the next question of the audit.
    pub(crate) fn expect_answer(&self) -> oneshot::Receiver<Vec<u8>> {
        let (asker, answer) = oneshot::channel();
        *self.asker.lock() = Some(asker);
        answer
    }

    /// Passes an answer to the audit.
    pub(crate) fn deliver_answer(&self, answer: &[u8]) -> Result<(), WireError> {
        let asker = self.asker.lock().take();
        let asker = asker.ok_or(WireError::Unexpected("an answer without a question"))?;
        drop(asker.send(answer.to_vec()));
        Ok(())
    }

    /// Ends the link and tells the receiver the reason.
    pub(crate) fn close(&self, reason: &str) {
        self.closing.lock().get_or_insert_with(|| reason.to_owned());
        self.close.notify_one();
    }

    /// Returns the reason if the link has to end.
    pub(crate) fn closing(&self) -> Option<String> {
        self.closing.lock().clone()
    }

    /// Resolves with the reason when the link has to end.
    pub(crate) async fn closed(&self) -> String {
        loop {
            if let Some(reason) = self.closing() {
                return reason;
            }
            self.close.notified().await;
        }
    }
}
