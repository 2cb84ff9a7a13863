//! `SENTINEL FAILOVER`, which a group with `sync-voters` passes to its primary as `FAILOVER`.

use super::view::View;
use crate::state::server::Server;
use std::time::Duration;
use tandem_acl::User;
use tandem_instance::caller::Caller;
use tandem_proto::command::{CommandId, Named};
use tandem_replication::quorum::listed::Attendance;

/// The command for the primary. The timeout ends its pause of writes if no replica catches up.
const COMMAND: [&[u8]; 3] = [b"FAILOVER", b"TIMEOUT", b"5000"];
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a user may ask for a failover. The port needs no login otherwise.
pub(super) fn is_permitted(user: &User) -> bool {
    let named = Named::of(CommandId::Failover.spec(), &COMMAND);
    user.check(named, &COMMAND).is_ok()
}

/// Begins a failover, or returns the error reply.
pub(super) async fn begin(server: &Server, view: &View) -> Result<(), String> {
    let mut replicas = view.replicas.iter();
    if !replicas.any(|it| it.down_since_ms.is_none() && it.priority > 0) {
        return Err("NOGOODSLAVE No suitable replica to promote".to_owned());
    }
    let links = server.links().expect("the port opens after the links");
    let roll = Attendance::call(links).await;
    let master = view.master.as_ref();
    let Some(address) = master.and_then(|it| roll.address_of(&it.instance_id)) else {
        let text = "MASTERDOWN this instance reaches no master; send REPLICAOF NO ONE to a replica";
        return Err(text.to_owned());
    };
    let mut caller = Caller::new(address.clone(), None);
    let reply = caller.call(&server.instance, &COMMAND, CALL_TIMEOUT).await;
    reply.map(drop).map_err(|error| format!("ERR {error}"))
}
