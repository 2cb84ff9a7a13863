//! Commands that concern the connection.

use super::context::Context;
use super::flow::Flow;
use super::step::Step;
use super::{client, pubsub, resolve};
use crate::auth::login::{Hello, NO_PASSWORD, WRONG_PASSWORD, authenticate};
use crate::state::server::Server;
use crate::state::session::{Login, Session};
use tandem_acl::DEFAULT_USER;
use tandem_instance::base::version::{MODULE_VERSION, REDIS_VERSION};
use tandem_proto::command::MODULES;
use tandem_proto::command::{CommandId, refuse_arity};
use tandem_proto::reply::{Protocol, Reply, SYNTAX};

pub(super) fn run(context: &mut Context<'_>, step: Step<'_>, reply: &mut Reply<'_>) -> Flow {
    let server = context.server;
    let session = &mut *context.session;
    let args = step.args;
    let id = step.spec.id;
    match id {
        CommandId::Ping if args.len() <= 2 && pubsub::is_listening_in_resp2(session) => {
            pubsub::ping(args, reply);
        }
        CommandId::Ping => match args {
            [_] => reply.simple("PONG"),
            [_, word] => reply.bulk(word),
            _ => refuse_arity(id.spec(), reply),
        },
        CommandId::Echo => reply.bulk(args[1]),
        CommandId::Select => match resolve::select(server, session, args[1]) {
            Ok(stored) => {
                session.database = stored;
                reply.ok();
            }
            Err(refusal) => reply.refusal(&refusal),
        },
        CommandId::Auth => return auth(server, session, &args[1..], reply),
        CommandId::Hello => return hello(server, session, args, reply),
        CommandId::Client => client::run(server, session, args, reply),
        CommandId::Reset => {
            session.reset(server);
            reply.simple("RESET");
        }
        _ => {
            reply.ok();
            return Flow::Close;
        }
    }
    Flow::Next
}

/// Rejects a password, with a delay that grows with the number of failures from the address.
/// Clients with all permissions get no delay, because they have nothing to gain.
fn refuse_password(server: &Server, session: &Session, user: &[u8], reply: &mut Reply<'_>) -> Flow {
    let denials = &server.frontend.users.denials;
    denials.note_failed_login(user, session.describe(server));
    let delay = server.frontend.failures.note(session.peer, "client");
    if delay.is_zero() || session.user.login == Login::Unrestricted {
        reply.error(WRONG_PASSWORD);
        return Flow::Next;
    }
    Flow::Spawn(Box::pin(async move {
        tokio::time::sleep(delay).await;
        format!("-{WRONG_PASSWORD}\r\n").into_bytes()
    }))
}

fn auth(server: &Server, session: &mut Session, words: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    let (user, password) = match words {
        [_] if server.frontend.users.default_account().user.is_open() => {
            reply.error(NO_PASSWORD);
            return Flow::Next;
        }
        [password] => (DEFAULT_USER.as_bytes(), *password),
        [user, password] => (*user, *password),
        _ => {
            reply.error(SYNTAX);
            return Flow::Next;
        }
    };
    let Some(account) = authenticate(&server.frontend.users, &server.instance, user, password)
    else {
        return refuse_password(server, session, user, reply);
    };
    session.set_account(server, account, true);
    reply.ok();
    Flow::Next
}

fn hello(server: &Server, session: &mut Session, args: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    let Ok(hello) = Hello::parse(args).inspect_err(|refusal| reply.error(refusal)) else {
        return Flow::Next;
    };
    if let Some((user, password)) = hello.credentials {
        let Some(account) = authenticate(&server.frontend.users, &server.instance, user, password)
        else {
            return refuse_password(server, session, user, reply);
        };
        session.set_account(server, account, true);
    }
    greet(server, session, &hello, reply);
    Flow::Next
}

fn greet(server: &Server, session: &mut Session, hello: &Hello<'_>, reply: &mut Reply<'_>) {
    if !session.user.login.is_valid() {
        return reply.error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        );
    }
    if let Some(name) = hello.name {
        client::set_name(server, session, name);
    }
    let protocol = hello.protocol.unwrap_or(session.protocol);
    session.protocol = protocol;
    reply.set_protocol(protocol);
    reply.map(7);
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(REDIS_VERSION.as_bytes());
    reply.bulk(b"proto");
    reply.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(session.id as i64);
    reply.bulk(b"mode");
    reply.bulk(server.mode().as_bytes());
    reply.bulk(b"role");
    reply.bulk(if server.instance.is_writable() {
        b"master"
    } else {
        b"replica"
    });
    reply.bulk(b"modules");
    list_modules(reply);
}

/// `MODULE LIST`
pub(super) fn list_modules(reply: &mut Reply<'_>) {
    reply.array(MODULES.len());
    for (name, _) in MODULES {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(name.as_bytes());
        reply.bulk(b"ver");
        reply.integer(MODULE_VERSION);
        reply.bulk(b"path");
        reply.bulk(b"");
        reply.bulk(b"args");
        reply.array(0);
    }
}
