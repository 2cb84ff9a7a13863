//! Publishes the announcements of controllers as Kubernetes Events.

use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::events::{self, Event, EventType, Reporter};
use tandem_operator_core::error::chain;
use tandem_operator_core::view::Announcement;
use tandem_plan::events::Severity;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Longest note that the API server accepts.
const NOTE_MAX_BYTES: usize = 1000;
/// Longest action that the API server accepts.
const ACTION_MAX_BYTES: usize = 128;

/// Time in which repetitions of a warning are aggregated into one series.
const WARNING_SERIES: Duration = Duration::from_mins(6);
/// The same for normal events. Every new resource has a dozen, and they rarely repeat.
const NORMAL_SERIES: Duration = Duration::from_secs(2);

/// Publishes events of resources.
#[derive(Clone)]
pub(super) struct Recorder {
    client: Client,
    reporter: Reporter,
}

impl Recorder {
    pub(super) fn new(client: Client, reporter: Reporter) -> Self {
        Self { client, reporter }
    }

    /// Returns a kube recorder. It keeps a copy of each event, about 3 KB, so it is dropped when idle.
    fn open(&self) -> events::Recorder {
        events::Recorder::new(self.client.clone(), self.reporter.clone())
    }
}

/// Publishes announcements until the channel closes.
pub(super) async fn publish(
    recorder: Recorder,
    about: ObjectReference,
    mut announcements: mpsc::Receiver<Announcement>,
) {
    let (mut open, mut series) = (None, WARNING_SERIES);
    loop {
        let announcement = match timeout(series, announcements.recv()).await {
            Ok(Some(announcement)) => announcement,
            Ok(None) => return,
            Err(_) => {
                (open, series) = (None, WARNING_SERIES);
                continue;
            }
        };
        let Some(reason) = announcement.reason else {
            continue;
        };
        let note = cut(&announcement.message, NOTE_MAX_BYTES);
        let event = Event {
            type_: match reason.severity() {
                Severity::Normal => EventType::Normal,
                Severity::Warning => EventType::Warning,
            },
            // Events are aggregated by reason and action, so the action has to contain the message.
            action: cut(&announcement.message, ACTION_MAX_BYTES),
            reason: reason.to_string(),
            note: Some(note),
            secondary: None,
        };
        if reason.severity() == Severity::Warning {
            series = WARNING_SERIES;
        } else if open.is_none() {
            series = NORMAL_SERIES;
        }
        let open = open.get_or_insert_with(|| recorder.open());
        if let Err(error) = Box::pin(open.publish(&event, &about)).await {
            tracing::warn!(error = %chain(&error), "failed to publish the event");
        }
    }
}

/// Truncates a text at a character boundary.
fn cut(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].to_string()
}

#[cfg(test)]
mod tests {
    use super::cut;

    #[test]
    fn a_text_is_cut_between_characters() {
        assert_eq!(cut("dm-rw", 9), "dm-rw");
        assert_eq!(cut("aé", 2), "a");
        assert_eq!(cut("aé", 3), "aé");
    }
}
