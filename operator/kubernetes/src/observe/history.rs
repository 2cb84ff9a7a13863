//! State history of the containers: how long each has been in its current state, and which settings it was given.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use tandem_api::InstanceName;
use tandem_operator_core::runtime::InstanceView;
use tandem_plan::fleet::Fleet;
use tandem_plan::{Obstacle, ObstacleKind, Process};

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
    /// The latest refusal of each key that has not been applied since.
    refused: BTreeMap<String, RefusedValue>,
}

#[derive(Debug)]
struct RefusedValue {
    value: String,
    reason: String,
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
            refused: BTreeMap::new(),
        });
        if run.start_id != start_id {
            run.settings.clear();
            run.refused.clear();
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

    /// Records settings that were sent to the running container of an instance. `refused` has the reason for each key
    /// that it has not applied.
    pub(crate) fn configured(
        &self,
        name: &InstanceName,
        settings: &BTreeMap<String, String>,
        refused: &BTreeMap<String, String>,
    ) {
        let mut runs = self.0.lock();
        let Some(run) = runs.get_mut(name) else {
            return;
        };
        for (key, value) in settings.clone() {
            if let Some(reason) = refused.get(&key).cloned() {
                run.refused.insert(key, RefusedValue { value, reason });
            } else {
                run.refused.remove(&key);
                run.settings.insert(key, value);
            }
        }
    }

    /// Reports the values that `fleet` still specifies, and that an instance with a pod has refused.
    pub(crate) fn refusals(
        &self,
        fleet: &Fleet,
        has_pod: impl Fn(&InstanceName) -> bool,
    ) -> Vec<Obstacle> {
        let runs = self.0.lock();
        let mut found: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for (name, run) in runs.iter() {
            for (key, RefusedValue { value, reason }) in &run.refused {
                let due = fleet.settings_to_apply(&run.settings);
                if due.get(key) == Some(value) && has_pod(name) {
                    found.entry((key, reason)).or_default().push(name.as_str());
                }
            }
        }
        let obstacles = found.into_iter().map(|((key, reason), names)| Obstacle {
            kind: ObstacleKind::SettingRefused,
            message: format!(
                "`{key}` is refused by {}: {reason}. The other settings apply. Change it in spec.config.",
                names.join(", ")
            ),
            cuts_off: false,
        });
        obstacles.collect()
    }
}
