//! The channels and patterns of one client.

use std::collections::BTreeSet;
use tandem_proto::{Reply, glob};

/// Largest number of subscriptions of a client, and the longest name in bytes. A Sentinel has about 50 short channels.
const COUNT_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Channel,
    Pattern,
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions(BTreeSet<(Kind, Vec<u8>)>);

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Runs `SUBSCRIBE` or `PSUBSCRIBE`, whose name in lower case is `verb`.
    pub(super) fn add(&mut self, kind: Kind, verb: &[u8], names: &[&[u8]], reply: &mut Reply<'_>) {
        let is_new = |name: &&&[u8]| !self.0.contains(&(kind, name.to_vec()));
        if self.0.len() + names.iter().filter(is_new).count() > COUNT_MAX
            || names.iter().any(|name| name.len() > NAME_BYTES_MAX)
        {
            return reply.error_display(format_args!(
                "ERR the Sentinel port allows {COUNT_MAX} subscriptions of up to {NAME_BYTES_MAX} bytes"
            ));
        }
        for name in names {
            self.0.insert((kind, name.to_vec()));
            self.confirm(verb, Some(name), reply);
        }
    }

    /// Runs `UNSUBSCRIBE` or `PUNSUBSCRIBE`. Without names, it ends all subscriptions of the kind.
    pub(super) fn remove(
        &mut self,
        kind: Kind,
        verb: &[u8],
        names: &[&[u8]],
        reply: &mut Reply<'_>,
    ) {
        let mut ended: Vec<_> = names.iter().map(|name| (kind, name.to_vec())).collect();
        if ended.is_empty() {
            ended.extend(self.0.iter().filter(|(its, _)| *its == kind).cloned());
        }
        if ended.is_empty() {
            self.confirm(verb, None, reply);
        }
        for subscription in ended {
            self.0.remove(&subscription);
            self.confirm(verb, Some(&subscription.1), reply);
        }
    }

    fn confirm(&self, verb: &[u8], name: Option<&[u8]>, reply: &mut Reply<'_>) {
        reply.push(3);
        reply.bulk(verb);
        match name {
            Some(name) => reply.bulk(name),
            None => reply.null(),
        }
        reply.integer(self.0.len() as i64);
    }

    /// Writes a message for each subscription that matches the channel.
    pub(super) fn deliver(&self, channel: &str, message: &str, reply: &mut Reply<'_>) {
        let channel = channel.as_bytes();
        for (kind, name) in &self.0 {
            match kind {
                Kind::Channel if name == channel => {
                    reply.push(3);
                    reply.bulk(b"message");
                }
                Kind::Pattern if glob::matches(name, channel) => {
                    reply.push(4);
                    reply.bulk(b"pmessage");
                    reply.bulk(name);
                }
                Kind::Channel | Kind::Pattern => continue,
            }
            reply.bulk(channel);
            reply.bulk(message.as_bytes());
        }
    }
}
