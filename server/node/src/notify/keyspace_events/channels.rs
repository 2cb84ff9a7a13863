//! The channels and messages of an event, in the formats of Redis 8.8.
//!
//! ```text
//! K  __keyspace@0__:KEY                EVENT
//! E  __keyevent@0__:EVENT              KEY
//! S  __subkeyspace@0__:KEY             EVENT|5:FIELD,5:FIELD
//! T  __subkeyevent@0__:EVENT           3:KEY|5:FIELD,5:FIELD
//! I  __subkeyspaceitem@0__:KEY\nFIELD  EVENT
//! V  __subkeyspaceevent@0__:EVENT|KEY  5:FIELD,5:FIELD
//! ```

use super::event::KeyEvent;
use crate::notify::pubsub::PubSub;
use tandem_config::EventClasses;
use tandem_instance::base::publication::Topic;

/// Publishes an event in the enabled channels. `database` is the number that clients know.
pub(super) fn publish(
    pubsub: &PubSub,
    classes: EventClasses,
    database: u32,
    happened: &KeyEvent<'_>,
) {
    let send = |family: &str, name: &[u8], message: &[u8]| {
        let mut channel = format!("__{family}@{database}__:").into_bytes();
        channel.extend_from_slice(name);
        pubsub.publish(Topic::Channel, &channel, message);
    };
    let key = happened.key;
    let event = happened.event.name.as_bytes();
    if classes.contains(EventClasses::BY_KEY) {
        send("keyspace", key, event);
    }
    if classes.contains(EventClasses::BY_EVENT) {
        send("keyevent", event, key);
    }
    if happened.fields.is_empty() {
        return;
    }
    let fields: Vec<Vec<u8>> = happened
        .fields
        .iter()
        .map(|field| with_length(field))
        .collect();
    let fields = fields.join(&b',');
    if classes.contains(EventClasses::FIELDS_BY_KEY) {
        send("subkeyspace", key, &joined(event, b'|', &fields));
    }
    if classes.contains(EventClasses::FIELDS_BY_EVENT) {
        send(
            "subkeyevent",
            event,
            &joined(&with_length(key), b'|', &fields),
        );
    }
    // A newline in the key would make the name of the channel ambiguous.
    if classes.contains(EventClasses::BY_FIELD) && !key.contains(&b'\n') {
        for field in &happened.fields {
            send("subkeyspaceitem", &joined(key, b'\n', field), event);
        }
    }
    if classes.contains(EventClasses::FIELDS_BY_EVENT_AND_KEY) {
        send("subkeyspaceevent", &joined(event, b'|', key), &fields);
    }
}

fn with_length(name: &[u8]) -> Vec<u8> {
    joined(name.len().to_string().as_bytes(), b':', name)
}

fn joined(first: &[u8], separator: u8, second: &[u8]) -> Vec<u8> {
    [first, second].join(&separator)
}
