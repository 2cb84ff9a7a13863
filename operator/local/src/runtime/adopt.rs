//! Adopts or stops the processes of an earlier runtime, so that no two processes use one directory.

use std::path::Path;
use std::time::Duration;

use tandem_api::InstanceName;
use tandem_operator_core::instance_client::InstanceClient;
use tandem_plan::Address;

use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::PublishedStatus;
use crate::process::child::terminate;
use crate::process::table::{ProcessId, arguments, runs_this_program, servers_on};

/// A process that does not answer in this time is replaced instead of adopted.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// The expected process of an instance.
pub(crate) struct Expected<'a> {
    pub(crate) name: &'a InstanceName,
    pub(crate) arguments: &'a [String],
    pub(crate) address: &'a Address,
    pub(crate) password: Option<&'a str>,
    /// The process in `state.json`.
    pub(crate) recorded: Option<ProcessId>,
}

/// Returns the process to adopt for an instance, and terminates all others that use its directory.
pub(crate) async fn find(
    layout: &Layout,
    published: Option<&PublishedStatus>,
    expected: &Expected<'_>,
) -> Result<Option<ProcessId>, Error> {
    let mut found = servers_on(&layout.data(expected.name));
    if let Some(recorded) = expected.recorded.filter(|id| id.is_alive())
        && runs_this_program(recorded.pid)
        && !found.contains(&recorded)
        && !serves_existing_directory(recorded)
    {
        found.push(recorded);
    }
    let mut kept = None;
    for id in found {
        if kept.is_none() && is_as_expected(id, published, expected).await {
            kept = Some(id);
            continue;
        }
        tracing::info!(instance = %expected.name, pid = id.pid, "replacing a process from an earlier run");
        if !terminate(id, END_TIMEOUT).await? {
            let instance = expected.name.to_string();
            return Err(Error::StillRunning {
                instance,
                pid: id.pid,
            });
        }
    }
    Ok(kept)
}

/// Whether the data directory that a process was started with still exists. In a copied directory, the recorded
/// processes are those of the original, and must be left alone; in a moved one, they must be stopped.
fn serves_existing_directory(id: ProcessId) -> bool {
    let mut words = arguments(id.pid).into_iter();
    let directory = words.find(|word| word == "--dir").and(words.next());
    directory.is_some_and(|directory| Path::new(&directory).exists())
}

/// Whether the process has the same program, arguments and instance id.
async fn is_as_expected(
    id: ProcessId,
    published: Option<&PublishedStatus>,
    expected: &Expected<'_>,
) -> bool {
    if !runs_this_program(id.pid) || arguments(id.pid) != expected.arguments {
        return false;
    }
    let ask = async {
        InstanceClient::connect(expected.address, expected.password, ANSWER_TIMEOUT)
            .await?
            .status()
            .await
    };
    let Ok(Ok(status)) = tokio::time::timeout(ANSWER_TIMEOUT, ask).await else {
        return false;
    };
    let known_id = published
        .and_then(|published| published.status.member(expected.name.as_str()))
        .and_then(|member| member.instance_id.as_ref());
    status.pid == id.pid && known_id.is_none_or(|known| known == status.instance_id.as_str())
}
