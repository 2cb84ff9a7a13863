//! Clients whose command waits for content in keys: `BLPOP`, `BZPOPMIN` and similar commands.
//!
//! The code that removes a client from this table answers it: a write to the key, the client's
//! worker when its timeout expires, `CLIENT UNBLOCK`, or the end of the connection.

use crate::auth::account::Account;
use crate::auth::users::Users;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tandem_execute::with_time_limit;
use tandem_instance::base::inbox::{Inbox, Message, Ticket};
use tandem_instance::base::writes::Write;
use tandem_lock::Mutex;
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandSpec, Named};
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::value::encode_command_into;
use tandem_store::Receipt;

/// A blocked command.
#[derive(Debug)]
pub struct BlockedRequest {
    pub spec: &'static CommandSpec,
    /// Arguments, including the command's name.
    pub args: Vec<Vec<u8>>,
    /// Number of the database, as the client has selected it.
    pub selected: u32,
    pub protocol: Protocol,
    /// Worker of the connection.
    pub inbox: Arc<Inbox>,
    pub ticket: Ticket,
    /// Address of the client.
    pub peer: SocketAddr,
    /// Name that the client has given itself.
    pub name: Vec<u8>,
    /// The user at the time when the command blocked.
    pub account: Arc<Account>,
    /// Whether the client has arrived at the `rw-port`.
    pub is_rw: bool,
    /// Uptime at which the command blocked.
    pub since_ms: u64,
}

impl BlockedRequest {
    /// Checks whether the user may still run the command. The error is the text of the reply.
    pub fn authorize(&self, users: &Users, args: &[&[u8]]) -> Result<(), String> {
        let account = users
            .renew(&self.account)
            .ok_or("NOPERM The user was deleted")?;
        if Arc::ptr_eq(&account, &self.account) {
            return Ok(());
        }
        let (denials, named) = (&users.denials, Named::of(self.spec, args));
        let client = || format!("id={} addr={}", self.ticket.client, self.peer);
        denials.check(&account, named, args, "toplevel", client)
    }

    /// Returns the reply for a timeout.
    pub fn nothing(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        Reply::new(&mut reply, self.protocol).null_array();
        reply
    }

    /// Makes the worker run the command again, with all the checks of a new command. Its timeout restarts.
    pub fn repeat(&self) {
        self.repeat_as(&self.args);
    }

    /// Like [`Self::repeat`], but the command then waits only for the time that is left.
    pub fn repeat_within(&self, left: Option<Duration>) {
        self.repeat_as(&with_time_limit(self.spec, &self.args, left));
    }

    fn repeat_as(&self, args: &[Vec<u8>]) {
        let mut request = Vec::new();
        encode_command_into(args, &mut request);
        self.inbox.send(Message::Repeat(self.ticket, request));
    }

    /// Sends the reply. `write` is the record that the reply depends on.
    pub fn answer(&self, reply: Vec<u8>, write: Option<(StoredDatabase, Receipt)>) {
        let write = write.map(|(database, receipt)| Write::new(database, &receipt));
        let writes = write.into_iter().collect();
        self.inbox.send(Message::Reply(self.ticket, reply, writes));
    }
}

/// All blocked clients, by id.
#[derive(Debug, Default)]
pub struct Blocked(Mutex<BTreeMap<u64, Arc<BlockedRequest>>>);

impl Blocked {
    /// Adds a client.
    pub fn enter(&self, request: BlockedRequest) {
        let client = request.ticket.client;
        self.0.lock().insert(client, Arc::new(request));
    }

    /// Returns a client's command, unless the client is being answered already.
    pub fn get(&self, client: u64) -> Option<Arc<BlockedRequest>> {
        self.0.lock().get(&client).cloned()
    }

    /// Removes a client, unless it was removed already.
    pub fn take(&self, client: u64) -> Option<Arc<BlockedRequest>> {
        self.0.lock().remove(&client)
    }

    /// Returns the commands of all blocked clients.
    pub fn list(&self) -> Vec<Arc<BlockedRequest>> {
        self.0.lock().values().cloned().collect()
    }

    pub fn count(&self) -> usize {
        self.0.lock().len()
    }
}
