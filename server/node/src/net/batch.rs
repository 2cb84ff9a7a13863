//! Processes all commands of a connection that have been received: parses them, fetches their
//! keys from the disk or into the processor's cache, then runs them in order.

use super::connection::{Connection, Hold};
use super::loading::Loading;
use crate::commands;
use crate::commands::Flow;
use crate::state::lookup::Lookup;
use crate::state::server::Server;
use crate::state::turn::Turn;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tandem_execute::wanted_elements;
use tandem_instance::Instance;
use tandem_instance::base::inbox::Inbox;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_proto::resp::{Args, Limits, Parsed, parse_command};
use tandem_proto::{ProtocolError, StoredDatabase};
use tandem_store::cells::{Cells, ReadAhead};
use tandem_store::{Access, DirectReader};

/// Largest number of commands per batch: about as many cache misses as a core can handle at a time.
const COMMANDS_MAX: usize = 16;

/// Size above which the buffer for arguments is released after a command.
const ARGS_KEPT: usize = 1024;
const SIDE_BYTES_KEPT: usize = 16 << 10;

/// Buffers for parsed commands, which are reused, and the lookups of the commands that wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    commands: [Parsing; COMMANDS_MAX],
    count: usize,
    pub(super) reader: DirectReader<Loading>,
}

#[derive(Debug, Default)]
struct Parsing {
    args: Args,
    /// Size of the request in bytes.
    length: usize,
    lookup: Lookup,
}

impl Batch {
    /// Parses and runs the received commands. Returns false if nothing more can be done with the
    /// input.
    pub(crate) fn run(
        &mut self,
        connection: &mut Connection,
        server: &Arc<Server>,
        inbox: &Arc<Inbox>,
        turn: &mut Turn,
        limits: &Limits,
    ) -> bool {
        if !self.parse(connection, limits, turn.limits.request_bytes_max, server) {
            return false;
        }
        let (instance, mut number) = (&server.instance, connection.session.database);
        if instance.shards.is_enabled() {
            let slot = self.commands[..self.count]
                .iter()
                .find_map(|it| it.lookup.slot);
            number = slot.map_or(number, |slot| instance.shards.partition_of(slot));
        }
        if let Some(database) = instance.store.get(number) {
            if connection.loaded > 0 {
                self.count = self.count.min(connection.loaded);
            }
            if (connection.loaded == 0 || connection.round.is_some())
                && database.cells.reads_ahead()
                && self.begin_loading(server, connection, inbox)
            {
                return false;
            }
            connection.round = None;
            if self.count > 1 {
                self.fetch(instance, &database.cells, connection.parts().0);
            }
        }
        turn.timing.clock = Instant::now();
        let goes_on = self.run_all(connection, server, inbox, turn);
        turn.measure(None);
        goes_on
    }

    /// Runs the parsed commands. Returns false if nothing more can be done with the input.
    fn run_all(
        &self,
        connection: &mut Connection,
        server: &Arc<Server>,
        inbox: &Arc<Inbox>,
        turn: &mut Turn,
    ) -> bool {
        for command in &self.commands[..self.count] {
            if !connection.may_run() {
                return false;
            }
            if command.args.is_empty() {
                connection.consume(command.length);
                continue;
            }
            let (input, session, output) = connection.parts();
            turn.lookup = command.lookup;
            let flow = commands::run(server, session, command.args.view(input), output, turn);
            let ticket = session.ticket();
            if matches!(flow, Flow::RetryAfterPause) {
                connection.hold = Hold::Paused;
                return false;
            }
            if matches!(flow, Flow::Throttled) {
                connection.hold = Hold::Throttled;
                // The command runs before the next read, whose failure would discard it.
                connection.loaded = connection.loaded.max(1);
                return false;
            }
            if let Flow::RetryAfter(job) = flow {
                connection.hold = Hold::AwaitingReply;
                // Like a throttled command, it runs before the next read.
                connection.loaded = connection.loaded.max(1);
                server.spawn_job(job, ticket, Arc::clone(inbox));
                return false;
            }
            connection.consume(command.length);
            match flow {
                Flow::Next | Flow::Throttled | Flow::RetryAfterPause | Flow::RetryAfter(_) => {}
                Flow::Abort => {
                    connection.log_output_overflow();
                    connection.abort();
                    return false;
                }
                Flow::Close => {
                    connection.closing = true;
                    return false;
                }
                Flow::PassSocket(successor) => {
                    (connection.closing, connection.successor) = (true, Some(successor));
                    return false;
                }
                Flow::Spawn(job) => {
                    connection.hold = Hold::AwaitingReply;
                    server.spawn_job(job, ticket, Arc::clone(inbox));
                    return false;
                }
                Flow::AwaitReply => {
                    connection.runs_script = true;
                    connection.hold = Hold::AwaitingReply;
                    return false;
                }
                Flow::Blocked(wait) => {
                    connection.hold = Hold::AwaitingReply;
                    connection.wait = Some(wait);
                    return false;
                }
            }
        }
        true
    }

    /// Parses requests up to the first incomplete or invalid one. An invalid request is answered
    /// when it is the first one. Returns false if there is no request.
    fn parse(
        &mut self,
        connection: &mut Connection,
        limits: &Limits,
        request_bytes_max: usize,
        server: &Server,
    ) -> bool {
        let (names, is_sharded) = (&server.names, server.instance.shards.is_enabled());
        let (input, session, output) = connection.parts();
        session.activity.buffered = input.len();
        // `AUTH` changes the limits for the requests after it.
        let queued = session.transaction.as_ref().map_or(0, |queue| queue.bytes);
        let (bounds, most) = if session.user.login.is_valid() {
            (*limits, COMMANDS_MAX)
        } else {
            (Limits::unauthenticated(), 1)
        };
        self.count = 0;
        let mut at = 0;
        while self.count < most && at < input.len() {
            let command = &mut self.commands[self.count];
            command.args.clear();
            command.args.shrink(ARGS_KEPT, SIDE_BYTES_KEPT);
            match parse_command(&input[at..], &bounds, &mut command.args) {
                Ok(Parsed::Complete { consumed }) => {
                    command.length = consumed;
                    if !command.args.is_empty() {
                        command.lookup =
                            Lookup::new(command.args.view(&input[at..]), names, is_sharded);
                    }
                    at += consumed;
                    self.count += 1;
                }
                Ok(Parsed::Incomplete { need }) => {
                    if self.count > 0 {
                        break;
                    }
                    let bytes = need.max(input.len() + 1);
                    if bytes + queued > request_bytes_max {
                        refuse_large(session.id, bytes, request_bytes_max, output);
                        connection.closing = true;
                    } else {
                        connection.want(bytes);
                    }
                    break;
                }
                Err(error) => {
                    if self.count == 0 {
                        refuse_invalid(session.id, error, output);
                        connection.closing = true;
                    }
                    break;
                }
            }
        }
        self.count > 0
    }

    /// Holds the connection for a round of reads for its commands. Returns false if they need none.
    #[cold]
    fn begin_loading(
        &mut self,
        server: &Server,
        connection: &mut Connection,
        inbox: &Arc<Inbox>,
    ) -> bool {
        let last = connection.round.take().unwrap_or_default();
        let (mut input, session, _) = connection.parts();
        let instance = &server.instance;
        let mut lists: BTreeMap<StoredDatabase, Option<ReadAhead<'_>>> = BTreeMap::new();
        for command in &self.commands[..self.count] {
            let args = command.args.view(input);
            if let Some(spec) = command.lookup.spec.filter(|_| !args.is_empty()) {
                let words: SmallVec<&[u8], 8> = args.iter().collect();
                let wanted = wanted_elements(spec.id, &words);
                for key in spec.keys_in(&words) {
                    let Some(number) = instance.shards.served_database_of(key, session.database)
                    else {
                        continue;
                    };
                    let begin = || instance.store.get(number)?.cells.read_ahead(&last);
                    let Some(ahead) = lists.entry(number).or_insert_with(begin) else {
                        continue;
                    };
                    match commands::access(server, spec, args.len()) {
                        Access::Any => ahead.add(key, &wanted),
                        Access::Replace => ahead.add_replaced(key),
                    }
                }
            }
            input = &input[command.length..];
        }
        let lists = lists.into_values().flatten();
        let lists: Vec<_> = lists.filter(|ahead| !ahead.is_empty()).collect();
        if lists.is_empty() || !session.user.login.is_valid() {
            return false;
        }
        self.reader.share_among(server.workers());
        let waiter = Arc::new(Loading::new(inbox, session.ticket()));
        let mut round = last.next();
        for ahead in lists {
            ahead.start(&mut round, &mut self.reader, &waiter);
        }
        connection.round = round.has_more().then_some(round);
        (connection.hold, connection.loaded) = (Hold::Loading, self.count);
        true
    }

    /// Prefetches the memory of all keys. Those without a partition are in `selected`.
    fn fetch(&self, instance: &Instance, selected: &Cells, mut input: &[u8]) {
        let (mut keys, mut cells) = ([(0, None); COMMANDS_MAX], [selected; COMMANDS_MAX]);
        let (shards, mut count) = (&instance.shards, 0);
        for command in &self.commands[..self.count] {
            if let Some(hash) = command.lookup.hash {
                keys[count] = (hash, command.lookup.element(command.args.view(input)));
                if let Some(slot) = command.lookup.slot
                    && let Some(database) = instance.store.get(instance.shards.partition_of(slot))
                {
                    cells[count] = &database.cells;
                }
                count += 1;
            }
            input = &input[command.length..];
        }
        Cells::prefetch_each(&keys[..count], |at| cells[at], shards.is_enabled());
    }
}

/// Rejects a request that breaks the protocol. An HTTP request gets no reply, as in Redis.
fn refuse_invalid(client: u64, error: ProtocolError, output: &mut Vec<u8>) {
    static HTTP_WARNINGS: LogLimiter = LogLimiter::new();
    if error != ProtocolError::HttpRequest {
        output.extend_from_slice(format!("-ERR {error}\r\n").as_bytes());
    } else if let Some(omitted) = HTTP_WARNINGS.admit() {
        tracing::warn!(
            client,
            omitted,
            "client disconnected: it sent an HTTP request, which may be an attack by a web page"
        );
    }
}

/// Rejects a request or transaction that exceeds the limit.
fn refuse_large(client: u64, bytes: usize, bytes_max: usize, output: &mut Vec<u8>) {
    tracing::warn!(
        client,
        bytes,
        bytes_max,
        "client disconnected: its request is too large"
    );
    let text = format!(
        "-ERR Protocol error: a request of {bytes} bytes is larger than client-query-buffer-limit \
         ({bytes_max})\r\n"
    );
    output.extend_from_slice(text.as_bytes());
}
