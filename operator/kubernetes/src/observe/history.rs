//! State history of the containers: how long each has been in its current state.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tandem_api::InstanceName;
use tandem_operator_core::runtime::Seen;
use tandem_plan::Process;

use super::pods::{RunState, SeenPod};

/// Current run of a container. Times are from the local clock, since the clocks of nodes differ.
#[derive(Debug)]
struct Life {
    number: u64,
    doing: RunState,
    since: Instant,
    /// Whether it was already running when the operator first saw it.
    ran_before: bool,
    settings: BTreeMap<String, String>,
}

/// Current run of the container of each instance.
#[derive(Debug, Default)]
pub(crate) struct Lives(Mutex<BTreeMap<InstanceName, Life>>);

impl Lives {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceName, Life>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the state of a pod and returns it with its age.
    pub(crate) fn note(&self, name: &InstanceName, found: SeenPod) -> Seen {
        let SeenPod {
            doing,
            life,
            restarts,
            mut address,
            placement,
        } = found;
        let mut lives = self.lock();
        let now = Instant::now();
        let note = lives.entry(name.clone()).or_insert_with(|| Life {
            number: life,
            doing: doing.clone(),
            since: now,
            ran_before: doing != RunState::Pending,
            settings: BTreeMap::new(),
        });
        if note.number != life {
            note.settings.clear();
            note.ran_before = false;
        }
        if note.number != life || note.doing != doing {
            note.number = life;
            note.doing = doing.clone();
            note.since = now;
        }
        let age_ms = now.duration_since(note.since).as_millis() as u64;
        let process = match doing {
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
        Seen {
            process,
            life,
            ran_before: note.ran_before,
            address,
            placement,
            settings: Some(note.settings.clone()),
        }
    }

    /// Records settings that were applied to the running container of an instance.
    pub(crate) fn configured(&self, name: &InstanceName, settings: &BTreeMap<String, String>) {
        if let Some(life) = self.lock().get_mut(name) {
            let settings = settings.iter();
            let settings = settings.map(|(key, value)| (key.clone(), value.clone()));
            life.settings.extend(settings);
        }
    }
}
