//! The commands and events of one Sentinel client.

use super::describe::{self, Describer};
use super::failover;
use super::subscriptions::{Kind, Subscriptions};
use super::view::View;
use crate::auth::account::Account;
use crate::auth::login::{Hello, NO_PASSWORD, WRONG_PASSWORD, authenticate, check_text};
use crate::state::server::Server;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tandem_acl::DEFAULT_USER;
use tandem_instance::base::version::REDIS_VERSION;
use tandem_proto::command::refuse_unknown;
use tandem_proto::{Address, Protocol, Reply, Side};

const NO_SUCH_MASTER: &str = "ERR No such master with that name";
const NO_AUTH: &str = "NOAUTH Authentication required.";
const NO_MASTER: &str = "MASTERDOWN this instance reaches no master; ask again";

/// How a connection continues after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Continue,
    /// The reply is sent after this time.
    Delay(Duration),
    Close,
}

#[derive(Debug)]
pub(super) struct Session {
    server: Arc<Server>,
    peer: SocketAddr,
    id: u64,
    name: Vec<u8>,
    protocol: Protocol,
    /// Whether the client still has to send a password.
    needs_password: bool,
    /// The user as which the client has logged in.
    account: Option<Arc<Account>>,
    describer: Describer,
    subscriptions: Subscriptions,
    /// The master that the client knows, if it was told of one or had one when it connected.
    master: Option<Address>,
    /// The usable replicas at the last event.
    replicas: Vec<Address>,
}

impl Session {
    pub(super) fn new(
        server: Arc<Server>,
        peer: SocketAddr,
        local: IpAddr,
        side: Side,
        view: &View,
    ) -> Self {
        let master_name = server.instance.config.read().sentinel_master_name.clone();
        Self {
            id: server.clients.next_id(),
            server,
            peer,
            name: Vec::new(),
            protocol: Protocol::Resp2,
            needs_password: side == Side::External,
            account: None,
            describer: Describer { master_name, local },
            subscriptions: Subscriptions::default(),
            master: view.master.as_ref().map(|master| master.address.clone()),
            replicas: usable_replicas(view),
        }
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Whether a command asks for the master.
    pub(super) fn needs_master(&self, args: &[&[u8]]) -> bool {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match args {
            [command, verb] => is(command, "sentinel") && is(verb, "masters"),
            [command, verb, name] => {
                is(command, "sentinel")
                    && (is(verb, "master") || is(verb, "get-master-addr-by-name"))
                    && *name == self.describer.master_name.as_bytes()
            }
            _ => false,
        }
    }

    /// Whether a command is a `SENTINEL FAILOVER` for [`fail_over`](Self::fail_over). Only a group with `sync-voters`
    /// has that command.
    pub(super) fn is_failover(&self, args: &[&[u8]]) -> bool {
        let [command, verb, _] = args else {
            return false;
        };
        command.eq_ignore_ascii_case(b"sentinel")
            && verb.eq_ignore_ascii_case(b"failover")
            && !self.needs_password
            && !self.is_subscribed()
            && self.server.instance.has_listed_voters()
    }

    /// Runs `SENTINEL FAILOVER`, and appends its reply to `out`.
    pub(super) async fn fail_over(&self, name: &[u8], view: &View, out: &mut Vec<u8>) {
        let outcome = match self.current_account() {
            None => Err(NO_AUTH.to_owned()),
            Some(account) if !failover::is_permitted(&account.user) => {
                Err("NOPERM this user has no permissions to run the 'failover' command".to_owned())
            }
            Some(_) if name != self.describer.master_name.as_bytes() => {
                Err(NO_SUCH_MASTER.to_owned())
            }
            Some(_) => failover::begin(&self.server, view).await,
        };
        let mut reply = Reply::new(out, self.protocol);
        match outcome {
            Ok(()) => reply.ok(),
            Err(error) => reply.error_display(error),
        }
    }

    /// Returns the latest version of the client's user; `None` if it needs a login, or was deleted since.
    fn current_account(&self) -> Option<Arc<Account>> {
        let users = &self.server.frontend.users;
        let Some(known) = &self.account else {
            let default = users.default_account();
            return default.user.is_open().then_some(default);
        };
        users
            .find(known.name.as_bytes())
            .filter(|it| it.source == known.source)
    }

    /// Runs a command, and appends its reply to `out`.
    pub(super) fn run(&mut self, args: &[&[u8]], view: &View, out: &mut Vec<u8>) -> Next {
        let Some((command, words)) = args.split_first() else {
            return Next::Continue;
        };
        let reply = &mut Reply::new(out, self.protocol);
        let verb = command.to_ascii_lowercase();
        let shown = String::from_utf8_lossy(&verb);
        if self.needs_password && !["auth", "hello", "quit"].contains(&&*shown) {
            reply.error(NO_AUTH);
            return Next::Continue;
        }
        let is_listening = self.is_subscribed() && self.protocol == Protocol::Resp2;
        match (verb.as_slice(), words) {
            (b"subscribe", [_, ..]) => self.subscribe(Kind::Channel, &verb, words, view, reply),
            (b"psubscribe", [_, ..]) => self.subscribe(Kind::Pattern, &verb, words, view, reply),
            (b"unsubscribe", _) => self
                .subscriptions
                .remove(Kind::Channel, &verb, words, reply),
            (b"punsubscribe", _) => self
                .subscriptions
                .remove(Kind::Pattern, &verb, words, reply),
            (b"ping", [] | [_]) if is_listening => {
                reply.array(2);
                reply.bulk(b"pong");
                reply.bulk(words.first().copied().unwrap_or_default());
            }
            (b"ping", []) => reply.simple("PONG"),
            (b"ping", [word]) => reply.bulk(word),
            (b"quit", _) => {
                reply.ok();
                return Next::Close;
            }
            (b"sentinel" | b"auth" | b"hello" | b"client" | b"role" | b"info", _)
                if is_listening =>
            {
                reply.error_display(format_args!(
                    "ERR Can't execute '{shown}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
                     allowed in this context"
                ));
            }
            (b"sentinel", [question, words @ ..]) => self.answer(question, words, view, reply),
            (b"auth", [_]) if self.server.frontend.users.default_account().user.is_open() => {
                reply.error(NO_PASSWORD);
            }
            (b"auth", [password]) => return self.auth(DEFAULT_USER.as_bytes(), password, reply),
            (b"auth", [user, password]) => return self.auth(user, password, reply),
            (b"hello", _) => return self.hello(args, reply),
            (b"client", [what, words @ ..]) => self.client(what, words, reply),
            (b"info", _) => self.describer.info(words, view, reply),
            (b"role", []) => {
                reply.array(2);
                reply.bulk(b"sentinel");
                reply.array(1);
                reply.bulk(self.describer.master_name.as_bytes());
            }
            (
                b"subscribe" | b"psubscribe" | b"ping" | b"sentinel" | b"auth" | b"client"
                | b"role",
                _,
            ) => {
                reply.error_display(format_args!(
                    "ERR wrong number of arguments for '{shown}' command"
                ));
            }
            _ => refuse_unknown(args.iter().copied(), reply),
        }
        if self.needs_master(args) {
            // A client that reconnects to a Service may reach an instance that knows more.
            let Some(master) = &view.master else {
                return Next::Close;
            };
            if !self.is_subscribed() {
                self.master = Some(master.address.clone());
            }
        }
        Next::Continue
    }

    /// Runs `SENTINEL`.
    fn answer(&self, question: &[u8], words: &[&[u8]], view: &View, reply: &mut Reply<'_>) {
        let describer = &self.describer;
        let is_other = |name: &[u8]| name != describer.master_name.as_bytes();
        let master = view.master.as_ref();
        match (question.to_ascii_lowercase().as_slice(), words) {
            (b"get-master-addr-by-name", [name]) => match master.filter(|_| !is_other(name)) {
                Some(master) => describer.address(master, reply),
                None => reply.null_array(),
            },
            (b"masters", []) => {
                reply.array(master.iter().len());
                if let Some(master) = master {
                    describer.master(master, view, reply);
                }
            }
            (b"master" | b"replicas" | b"slaves" | b"sentinels" | b"ckquorum", [name]) if is_other(name) => {
                reply.error(NO_SUCH_MASTER);
            }
            (b"master", [_]) => match master {
                Some(master) => describer.master(master, view, reply),
                None => reply.error(NO_MASTER),
            },
            (b"replicas" | b"slaves", [_]) => {
                reply.array(view.replicas.len());
                for replica in &view.replicas {
                    describer.replica(replica, view, reply);
                }
            }
            (b"sentinels", [_]) => {
                reply.array(view.sentinels.len());
                for sentinel in &view.sentinels {
                    describer.sentinel(sentinel, reply);
                }
            }
            (b"ckquorum", [_]) => describe::quorum(view, reply),
            (b"myid", []) => reply.bulk(self.server.instance.meta().instance_id.as_bytes()),
            (
                known @ (b"get-master-addr-by-name" | b"masters" | b"master" | b"replicas" | b"slaves"
                | b"sentinels" | b"ckquorum" | b"myid"),
                _,
            ) => reply.error_display(format_args!(
                "ERR wrong number of arguments for 'sentinel|{}' command",
                known.escape_ascii()
            )),
            _ => reply.error(
                "ERR unknown subcommand. This port only reports the master: try GET-MASTER-ADDR-BY-NAME, MASTERS, \
                 MASTER, REPLICAS, SENTINELS, CKQUORUM or MYID.",
            ),
        }
    }

    fn client(&mut self, what: &[u8], words: &[&[u8]], reply: &mut Reply<'_>) {
        match (what.to_ascii_lowercase().as_slice(), words) {
            (b"id", []) => reply.integer(self.id as i64),
            (b"getname", []) if self.name.is_empty() => reply.null(),
            (b"getname", []) => reply.bulk(&self.name),
            (b"setname", [name]) => match check_text(name, "Client names") {
                Ok(()) => {
                    self.name = name.to_vec();
                    reply.ok();
                }
                Err(refusal) => reply.error(&refusal),
            },
            // Libraries send it when they connect. Only `CLIENT LIST` would show it.
            (b"setinfo", [_, _])
            // These concern keys, and there are none on this port.
            | (b"tracking", [_, ..])
            | (b"no-evict" | b"no-touch", [_]) => reply.ok(),
            _ => reply.error(
                "ERR unknown subcommand or wrong arguments. Try ID, GETNAME, SETNAME, SETINFO or TRACKING.",
            ),
        }
    }

    /// Checks a password as the client port does, or writes the refusal.
    fn log_in(&mut self, user: &[u8], password: &[u8], reply: &mut Reply<'_>) -> Result<(), Next> {
        let frontend = &self.server.frontend;
        if let Some(account) = authenticate(&frontend.users, &self.server.instance, user, password)
        {
            self.account = Some(account);
            self.needs_password = false;
            return Ok(());
        }
        let client = format!("id={} addr={}", self.id, self.peer);
        frontend.users.denials.note_failed_login(user, client);
        reply.error(WRONG_PASSWORD);
        Err(Next::Delay(frontend.failures.note(self.peer, "sentinel")))
    }

    fn auth(&mut self, user: &[u8], password: &[u8], reply: &mut Reply<'_>) -> Next {
        if let Err(next) = self.log_in(user, password, reply) {
            return next;
        }
        reply.ok();
        Next::Continue
    }

    fn hello(&mut self, args: &[&[u8]], reply: &mut Reply<'_>) -> Next {
        let Ok(hello) = Hello::parse(args).inspect_err(|refusal| reply.error(refusal)) else {
            return Next::Continue;
        };
        if let Some((user, password)) = hello.credentials
            && let Err(next) = self.log_in(user, password, reply)
        {
            return next;
        }
        if self.needs_password {
            reply.error(NO_AUTH);
            return Next::Continue;
        }
        if let Some(name) = hello.name {
            self.name = name.to_vec();
        }
        self.protocol = hello.protocol.unwrap_or(self.protocol);
        reply.set_protocol(self.protocol);
        reply.map(6);
        for word in ["server", "redis", "version", REDIS_VERSION, "proto"] {
            reply.bulk(word.as_bytes());
        }
        reply.integer(if self.protocol == Protocol::Resp3 {
            3
        } else {
            2
        });
        reply.bulk(b"id");
        reply.integer(self.id as i64);
        for word in ["mode", "sentinel", "modules"] {
            reply.bulk(word.as_bytes());
        }
        reply.array(0);
        Next::Continue
    }

    fn subscribe(
        &mut self,
        kind: Kind,
        verb: &[u8],
        names: &[&[u8]],
        view: &View,
        reply: &mut Reply<'_>,
    ) {
        let is_first = !self.is_subscribed();
        self.subscriptions.add(kind, verb, names, reply);
        // A subscriber of the failed master may have missed `+switch-master`. Repeating that event would make
        // ioredis reconnect forever, whereas this one only makes Lettuce look again.
        if let Some(master) = view.master.as_ref().filter(|_| is_first) {
            let (name, address) = (
                &self.describer.master_name,
                self.describer.words(&master.address),
            );
            let message = format!("master {name} {address}");
            self.subscriptions.deliver("+reset-master", &message, reply);
        }
    }

    /// Appends the events that lead from what a subscriber knows to this view.
    pub(super) fn announce(&mut self, view: &View, out: &mut Vec<u8>) {
        let Some(master) = view.master.as_ref().filter(|_| self.is_subscribed()) else {
            return;
        };
        let (describer, master) = (&self.describer, &master.address);
        let reply = &mut Reply::new(out, self.protocol);
        let known = self.master.replace(master.clone());
        if known.as_ref() != Some(master) {
            let replaced = view.replaced.as_ref();
            let former = describer.words(known.as_ref().or(replaced).unwrap_or(master));
            let message = format!(
                "{} {former} {}",
                describer.master_name,
                describer.words(master)
            );
            self.subscriptions
                .deliver("+switch-master", &message, reply);
        }
        let (before, now) = (&self.replicas, usable_replicas(view));
        for (channel, these, those) in [("+slave", &now, before), ("+sdown", before, &now)] {
            for replica in these.iter().filter(|it| !those.contains(it)) {
                self.subscriptions
                    .deliver(channel, &describer.subject(replica, master), reply);
            }
        }
        self.replicas = now;
    }
}

fn usable_replicas(view: &View) -> Vec<Address> {
    let streaming = view.replicas.iter().filter(|it| it.down_since_ms.is_none());
    streaming.map(|it| it.member.address.clone()).collect()
}
