//! `SUBSCRIBE`, `PUBLISH` and related commands.

use super::context::Context;
use super::step::Step;
use crate::state::server::Server;
use crate::state::session::Session;
use tandem_instance::base::publication::Topic;
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, CommandSpec, Mode, Rules, write_help};
use tandem_proto::reply::{Protocol, Reply};
use tandem_store::SYSTEM;

/// Whether a command is answered with messages, which `CLIENT REPLY OFF` does not suppress.
pub(super) fn answers_with_messages(spec: &CommandSpec) -> bool {
    spec.mode == Mode::PubSub && spec.rules.contains(Rules::WHILE_SUBSCRIBED)
}

pub(super) fn run(context: &mut Context<'_>, step: Step<'_>, reply: &mut Reply<'_>) {
    let server = context.server;
    let session = &mut *context.session;
    let args = step.args;
    let id = step.spec.id;
    match id {
        CommandId::Subscribe => subscribe(server, session, Topic::Channel, args, reply),
        CommandId::PSubscribe => subscribe(server, session, Topic::Pattern, args, reply),
        CommandId::SSubscribe => subscribe(server, session, Topic::ShardChannel, args, reply),
        CommandId::Unsubscribe => unsubscribe(server, session, Topic::Channel, args, reply),
        CommandId::PUnsubscribe => unsubscribe(server, session, Topic::Pattern, args, reply),
        CommandId::SUnsubscribe => unsubscribe(server, session, Topic::ShardChannel, args, reply),
        _ => match published_by(id) {
            Some(topic) => {
                let listeners = publish(server, session.database, topic, args[1], args[2]);
                reply.integer(listeners as i64);
            }
            None => ask(server, args, reply),
        },
    }
}

/// Sends a client's message to the subscribers on all instances and shards. Returns the number of those on this one.
pub(super) fn publish(
    server: &Server,
    database: StoredDatabase,
    topic: Topic,
    channel: &[u8],
    payload: &[u8],
) -> usize {
    let instance = &server.instance;
    if topic == Topic::Channel && instance.shards.is_enabled() {
        // Cluster clients publish on any node. A replica gets its message back from its primary.
        let is_replica = !instance.is_writable();
        let (relay, runtime) = (&server.relay, &server.runtime);
        relay.forward(instance, runtime, channel, payload, is_replica);
        if is_replica {
            return server.frontend.pubsub.reached(topic, channel);
        }
    }
    let database = if server.instance.shards.shows(database) {
        database
    } else {
        SYSTEM
    };
    publish_in_group(server, database, topic, channel, payload)
}

/// Delivers a message here, and sends it to replicas and other masters after the records of `database`.
pub(super) fn publish_in_group(
    server: &Server,
    database: StoredDatabase,
    topic: Topic,
    channel: &[u8],
    payload: &[u8],
) -> usize {
    let listeners = server.frontend.pubsub.publish(topic, channel, payload);
    if let Some(links) = server.links() {
        links.publish(database, topic, channel, payload);
    }
    listeners
}

/// Returns the kind of channel that a command publishes to, if any.
pub(super) fn published_by(id: CommandId) -> Option<Topic> {
    match id {
        CommandId::Publish => Some(Topic::Channel),
        CommandId::SPublish => Some(Topic::ShardChannel),
        _ => None,
    }
}

/// Unsubscribes a client from the shard channels whose partition has left, as if it had asked for that.
pub(crate) fn end_departed_subscriptions(
    server: &Server,
    session: &mut Session,
    output: &mut Vec<u8>,
) {
    let shards = &server.instance.shards;
    let subscriptions = session.subscriptions.iter();
    let names = subscriptions.flat_map(|all| all.of(Topic::ShardChannel));
    let departed =
        names.filter(|name| shards.served_database_of(name, StoredDatabase(0)).is_none());
    for name in departed.cloned().collect::<Vec<_>>() {
        let mut reply = Reply::new(output, session.protocol);
        let args = [&b"sunsubscribe"[..], &name];
        unsubscribe(server, session, Topic::ShardChannel, &args, &mut reply);
    }
}

/// Writes the reply for one name: event, name, and number of remaining subscriptions.
fn answer(verb: &[u8], name: Option<&[u8]>, left: usize, reply: &mut Reply<'_>) {
    reply.push(3);
    reply.bulk(verb);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(left as i64);
}

fn subscribe(
    server: &Server,
    session: &mut Session,
    topic: Topic,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) {
    let verb: &[u8] = match topic {
        Topic::Channel => b"subscribe",
        Topic::Pattern => b"psubscribe",
        Topic::ShardChannel => b"ssubscribe",
    };
    let (pubsub, ticket) = (&server.frontend.pubsub, session.ticket());
    for name in &args[1..] {
        let subscriptions = session.subscriptions.get_or_insert_default();
        pubsub.subscribe(subscriptions, topic, name, &session.inbox, ticket);
        answer(verb, Some(name), subscriptions.reported_count(topic), reply);
    }
}

fn unsubscribe(
    server: &Server,
    session: &mut Session,
    topic: Topic,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) {
    let verb: &[u8] = match topic {
        Topic::Channel => b"unsubscribe",
        Topic::Pattern => b"punsubscribe",
        Topic::ShardChannel => b"sunsubscribe",
    };
    let (pubsub, ticket) = (&server.frontend.pubsub, session.ticket());
    let subscriptions = session.subscriptions.get_or_insert_default();
    let names: Vec<Vec<u8>> = match &args[1..] {
        [] => subscriptions.of(topic).iter().cloned().collect(),
        names => names.iter().map(|name| name.to_vec()).collect(),
    };
    for name in &names {
        pubsub.unsubscribe(subscriptions, topic, name, ticket);
        answer(verb, Some(name), subscriptions.reported_count(topic), reply);
    }
    if names.is_empty() {
        answer(verb, None, subscriptions.reported_count(topic), reply);
    }
    if subscriptions.is_empty() {
        session.subscriptions = None;
    }
}

/// `PUBSUB` and its subcommands.
fn ask(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>) {
    let pubsub = &server.frontend.pubsub;
    let channels = |topic, pattern: Option<&&[u8]>, reply: &mut Reply<'_>| {
        reply.bulks(&pubsub.names(topic, pattern.copied()));
    };
    let listeners = |topic, reply: &mut Reply<'_>| {
        reply.array((args.len() - 2) * 2);
        for name in &args[2..] {
            reply.bulk(name);
            reply.integer(pubsub.listener_count(topic, name) as i64);
        }
    };
    match args[1].to_ascii_lowercase().as_slice() {
        b"channels" => channels(Topic::Channel, args.get(2), reply),
        b"shardchannels" => channels(Topic::ShardChannel, args.get(2), reply),
        b"numsub" => listeners(Topic::Channel, reply),
        b"shardnumsub" => listeners(Topic::ShardChannel, reply),
        b"numpat" => reply.integer(pubsub.name_count(Topic::Pattern) as i64),
        _ => write_help(CommandId::PubSub.spec(), reply),
    }
}

/// `PING` of a RESP2 client with subscriptions, whose reply has the form of a message.
pub(super) fn ping(args: &[&[u8]], reply: &mut Reply<'_>) {
    reply.array(2);
    reply.bulk(b"pong");
    reply.bulk(args.get(1).copied().unwrap_or_default());
}

/// Whether the client has subscriptions and uses RESP2.
pub(super) fn is_listening_in_resp2(session: &Session) -> bool {
    session.subscriptions.is_some() && session.protocol == Protocol::Resp2
}
