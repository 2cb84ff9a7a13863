//! `TANDEM CONFLICTS`: reads the journal of conflicts.

use crate::state::server::Server;
use crate::state::session::Session;
use tandem_proto::command::Named;
use tandem_proto::conflict::{Conflict, Query};
use tandem_proto::reply::Reply;
use tandem_proto::{CommandId, StoredDatabase, glob};

const USAGE: &str =
    "ERR use TANDEM CONFLICTS [cursor] [MATCH pattern] [COUNT count] [DB number] [REV]";

pub(super) fn run(server: &Server, session: &Session, args: &[&[u8]], reply: &mut Reply<'_>) {
    let Some(query) = Query::parse(&args[2..]) else {
        reply.error(USAGE);
        return;
    };
    let store = &server.instance.store;
    let numbering = store.numberings().current();
    let is_sharded = server.instance.shards.is_enabled();
    let user = &session.user.account.user;
    let named = Named {
        spec: CommandId::Tandem.spec(),
        sub: None,
    };
    let page = store.conflicts().read(&query, |conflict| {
        let database = if is_sharded {
            0
        } else {
            numbering.number_of(StoredDatabase(conflict.database))
        };
        let is_shown = query.database.is_none_or(|wanted| wanted == database)
            && user.may_read(named, args, &conflict.key)
            && query
                .pattern
                .is_none_or(|it| glob::matches(it, &conflict.key));
        is_shown.then(|| Conflict {
            database,
            ..conflict.clone()
        })
    });
    page.write(reply);
}
