//! `TANDEM QUORUM`, the other commands that change the role of a quorum's instance, and the admission of commands
//! while there is no majority.

use super::flow::Flow;
use crate::instance::identity::StoredRole;
use crate::quorum::listed::Roll;
use crate::quorum::promotion::{PromotionError, cast_ballot, promote};
use crate::replication::Links;
use crate::state::server::Server;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;
use tandem_link::quorum::Gate;
use tandem_link::quorum::Nomination;
use tandem_proto::admin::QuorumCommand;
use tandem_proto::command::{CommandId, CommandSpec, Flags};
use tokio::task::block_in_place;

/// Reply to a command that would promote an instance behind the back of its operator.
pub(super) const MANAGED: &str = "ERR the operator chooses the primary of a quorum; use `kubectl tandem switchover` or \
                                  `failover`";

/// Whether the reply to a command can depend on the data.
#[inline]
pub(super) fn shows_data(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    use CommandId as Id;
    let is_one_of = |words: &[&str]| {
        let is_it = |word: &&str| {
            args.get(1)
                .is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
        };
        words.iter().any(is_it)
    };
    match spec.id {
        Id::Ping => false,
        Id::Acl => is_one_of(&["setuser", "deluser", "getuser", "dryrun", "list", "users"]),
        Id::Cluster => is_one_of(&["countkeysinslot", "getkeysinslot"]),
        Id::Dup => !is_one_of(&["list", "detail"]),
        Id::Exec
        | Id::Eval
        | Id::EvalRo
        | Id::EvalSha
        | Id::EvalShaRo
        | Id::FCall
        | Id::FCallRo => true,
        _ => !spec.flags.contains(Flags::STALE),
    }
}

/// Whether a command on data waits at a gate that is not open. The operator sends `DUP`, and must not be held up by a
/// primary that it may have to replace.
#[cold]
pub(super) fn waits_for_majority(server: &Server, spec: &CommandSpec, gate: Gate) -> bool {
    let is_urgent = spec.id == CommandId::Dup && server.instance.gate() == Gate::Shut;
    gate == Gate::Waiting && !is_urgent
}

/// Returns the error for a command on data while there is no majority; `None` for a write on a replica, which has its
/// own error.
#[cold]
pub(super) fn refusal(server: &Server, spec: &CommandSpec) -> Option<&'static str> {
    if server.instance.meta().role != StoredRole::Writer {
        return (!spec.is_write()).then_some(
            "MASTERDOWN this instance has writes that no primary has confirmed; try again, or read from the primary",
        );
    }
    Some(if spec.flags.contains(Flags::READONLY) {
        "MASTERDOWN no majority of the group answers, so this primary may have been replaced; try again"
    } else {
        "NOREPLICAS no majority of the group answers, so the command was not run; try again"
    })
}

/// Rejects a write that a failover could tear. The databases have separate logs, so `MOVE` could lose its key, and
/// `MIGRATE` would send values that no majority has.
#[inline]
pub(super) fn check_write(server: &Server, spec: &CommandSpec) -> Result<(), String> {
    if spec.id == CommandId::Move && server.instance.quorum.is_member() {
        return Err("ERR MOVE is not atomic in a failover, so quorum mode refuses it; use COPY with DB, then DEL".into());
    }
    if spec.id == CommandId::Migrate && server.instance.quorum.is_member() {
        return Err("ERR MIGRATE could send unconfirmed writes, so quorum mode refuses it; use DUMP, RESTORE and DEL".into());
    }
    server.accepts_writes()
}

/// Encodes the outcome of a job: `OK`, a bulk string, or an error.
pub(super) fn encode(outcome: Result<Option<String>, impl Display>) -> Vec<u8> {
    let text = match outcome {
        Ok(None) => "+OK\r\n".to_owned(),
        Ok(Some(body)) => format!("${}\r\n{body}\r\n", body.len()),
        Err(error) => format!("-{error}\r\n"),
    };
    text.into_bytes()
}

/// Returns the reply to a promotion.
pub(super) fn describe_promotion(server: &Server, records: u64, begun: Instant) -> String {
    let meta = server.instance.meta();
    let body = serde_json::json!({
        "epoch": meta.writer_epoch,
        "incarnation": format!("{:016x}", meta.incarnation),
        "collected_records": records,
        "elapsed_ms": begun.elapsed().as_millis() as u64,
    });
    body.to_string()
}

pub(super) fn run(server: &Arc<Server>, links: &Arc<Links>, command: QuorumCommand) -> Flow {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Spawn(Box::pin(async move {
        encode(answer(&server, &links, command).await)
    }))
}

async fn answer(
    server: &Arc<Server>,
    links: &Links,
    command: QuorumCommand,
) -> Result<Option<String>, PromotionError> {
    let (instance, begun) = (&server.instance, Instant::now());
    match command {
        QuorumCommand::Lead {
            epoch,
            voters,
            timeout,
            first,
            from,
        } => {
            let nomination = Nomination {
                epoch,
                voters,
                first,
                from,
            };
            let turn = instance.promoting.lock().await;
            let records = promote(server, links, &turn, nomination, timeout).await?;
            Ok(Some(describe_promotion(server, records, begun)))
        }
        QuorumCommand::Seal {
            term,
            candidate,
            server_id,
        } => {
            let ballot = cast_ballot(server, term, &candidate, server_id).await?;
            Ok(Some(serde_json::json!(ballot).to_string()))
        }
        QuorumCommand::Voters { epoch, voters } => {
            block_in_place(|| instance.quorum.set_voters(&instance.store, epoch, voters))?;
            Ok(None)
        }
    }
}

/// Promotes an instance with `sync-voters`. With an `epoch`, it uses at least that one, and replies like `TANDEM
/// PROMOTE`.
pub(super) fn promote_listed(server: &Arc<Server>, links: &Arc<Links>, epoch: Option<u64>) -> Flow {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Spawn(Box::pin(async move {
        let (instance, begun) = (&server.instance, Instant::now());
        let turn = instance.promoting.lock().await;
        // A leader without a majority may be all that is left of its group, and needs new voters.
        let is_stranded = epoch.is_none() && instance.gate() != Gate::Open;
        let leading = instance.quorum.leading();
        let is_done = !is_stranded && leading.is_some_and(|it| Some(it.epoch) >= epoch);
        let outcome = if is_done {
            Ok(0)
        } else {
            let roll = Roll::call(&server).await;
            let epoch = roll.next_epoch().max(epoch.unwrap_or(0));
            roll.promote(&server, &links, &turn, epoch).await
        };
        encode(outcome.map(|records| epoch.map(|_| describe_promotion(&server, records, begun))))
    }))
}
