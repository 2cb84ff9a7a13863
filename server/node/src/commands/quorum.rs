//! `TANDEM QUORUM`, and the other commands that change the role of a quorum's instance.

use super::flow::Flow;
use crate::state::server::Server;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;
use tandem_link::quorum::{Gate, Nomination, ORDERED_BALLOT_TIMEOUT_MS};
use tandem_proto::Epoch;
use tandem_proto::admin::QuorumCommand;
use tandem_proto::status::quorum::Authority;
use tandem_replication::Links;
use tandem_replication::quorum::charter::steer;
use tandem_replication::quorum::listed::{Attendance, Initiative, Promoted};
use tandem_replication::quorum::obstacle::WAIVED_WRITES;
use tandem_replication::quorum::promotion::{PromotionError, cast_ballot, promote};
use tokio::task::block_in_place;

/// Reply to a command that would promote an instance behind the back of its operator.
pub(super) const MANAGED: &str = "ERR the operator chooses the primary of a quorum; use `kubectl tandem switchover` or \
                                  `failover`";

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
            is_forced,
        } => {
            let authority = if is_forced {
                Authority::Force
            } else {
                Authority::Appointment
            };
            let nomination = Nomination {
                epoch,
                voters,
                first,
                from,
                authority,
                ballot_timeout_ms: ORDERED_BALLOT_TIMEOUT_MS,
            };
            let turn = instance.promoting.lock().await;
            let records = promote(&server.as_node(), links, &turn, nomination, timeout).await?;
            Ok(Some(describe_promotion(server, records, begun)))
        }
        QuorumCommand::Seal {
            term,
            candidate,
            server_id,
        } => {
            let ballot = cast_ballot(&server.as_node(), term, &candidate, server_id).await?;
            Ok(Some(serde_json::json!(ballot).to_string()))
        }
        QuorumCommand::Voters { epoch, voters } => {
            block_in_place(|| instance.quorum.set_voters(&instance.store, epoch, voters))?;
            Ok(None)
        }
        QuorumCommand::Prefer {
            epoch,
            seen,
            preferences,
        } => {
            block_in_place(|| {
                instance.quorum.prefer(epoch, seen, preferences)?;
                steer(instance)
            })?;
            Ok(None)
        }
    }
}

/// Promotes an instance with `sync-voters`. With an `epoch`, it uses at least that one, and replies like `TANDEM
/// PROMOTE`.
pub(super) fn promote_listed(
    server: &Arc<Server>,
    links: &Arc<Links>,
    initiative: Initiative,
    epoch: Option<Epoch>,
) -> Flow {
    let (server, links) = (Arc::clone(server), Arc::clone(links));
    Flow::Spawn(Box::pin(async move {
        let (instance, begun) = (&server.instance, Instant::now());
        let turn = instance.promoting.lock().await;
        // A leader without a majority may be all that is left of its group, and needs new voters.
        let is_stranded = epoch.is_none() && instance.gate() != Gate::Open;
        let leading = instance.quorum.leading();
        let is_done = !is_stranded && leading.is_some_and(|it| Some(it.epoch) >= epoch);
        let outcome = if is_done {
            Ok(Promoted::default())
        } else {
            let roll = Attendance::call(&links).await;
            let epoch = roll.next_epoch().max(epoch.unwrap_or(Epoch::NONE));
            roll.promote(&server.as_node(), &links, &turn, epoch, initiative)
                .await
        };
        if outcome.as_ref().is_ok_and(|it| it.is_waived) {
            return format!("+OK but {WAIVED_WRITES}\r\n").into_bytes();
        }
        encode(outcome.map(|it| epoch.map(|_| describe_promotion(&server, it.records, begun))))
    }))
}
