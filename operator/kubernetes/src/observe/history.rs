//! State history of the containers: how long each has been in its current state.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use tandem_api::InstanceName;
use tandem_operator_core::runtime::InstanceView;
use tandem_plan::Process;

use super::pods::{PodView, RunState};

/// Current run of a container. Times are from the local clock, since the clocks of nodes differ.
#[derive(Debug)]
struct ContainerRun {
    start_id: u64,
    run_state: RunState,
    since: Instant,
    /// Whether it was already running when the operator first saw it.
    predates_operator: bool,
    settings: BTreeMap<String, String>,
}

/// Current run of the container of each instance.
#[derive(Debug, Default)]
pub(crate) struct RunHistory(Mutex<BTreeMap<InstanceName, ContainerRun>>);

impl RunHistory {
    /// Records the state of a pod and returns it with its age.
    pub(crate) fn note(&self, name: &InstanceName, found: PodView) -> InstanceView {
        let PodView {
            run_state,
            start_id,
            restarts,
            mut address,
            placement,
        } = found;
        let mut runs = self.0.lock();
        let now = Instant::now();
        let run = runs.entry(name.clone()).or_insert_with(|| ContainerRun {
            start_id,
            run_state: run_state.clone(),
            since: now,
            predates_operator: run_state != RunState::Pending,
            settings: BTreeMap::new(),
        });
        if run.start_id != start_id {
            run.settings.clear();
            run.predates_operator = false;
        }
        if run.start_id != start_id || run.run_state != run_state {
            run.start_id = start_id;
            run.run_state = run_state.clone();
            run.since = now;
        }
        let age_ms = now.duration_since(run.since).as_millis() as u64;
        let process = match run_state {
            RunState::Running => Process::Running { age_ms },
            RunState::Pending => {
                // The container does not listen yet.
                address.host.clear();
                Process::Running { age_ms }
            }
            RunState::Ended { how } => Process::Exited {
                age_ms,
                quick_exits: restarts,
                how,
            },
            RunState::Unknown => Process::Unknown,
        };
        InstanceView {
            process,
            start_id,
            predates_operator: run.predates_operator,
            address,
            placement,
            settings: Some(run.settings.clone()),
        }
    }

    /// Records settings that were applied to the running container of an instance.
    pub(crate) fn configured(&self, name: &InstanceName, settings: &BTreeMap<String, String>) {
        if let Some(run) = self.0.lock().get_mut(name) {
            let settings = settings.iter();
            let settings = settings.map(|(key, value)| (key.clone(), value.clone()));
            run.settings.extend(settings);
        }
    }
}
