//! The point at which a background task can be held, and run step by step. Tests use it to reach a state that the task
//! would otherwise end at an arbitrary moment.

use std::sync::Arc;
use tandem_lock::{Mutex, order};

/// The point that a task passes before each of its steps. Clones are the same point.
///
/// A held task skips its step instead of blocking, so it holds up neither other tasks of its thread nor a shutdown.
#[derive(Debug, Clone, Default)]
pub struct HoldPoint(Arc<Mutex<State, order::Innermost>>);

#[derive(Debug, Default)]
struct State {
    /// Number of steps that may still begin; `None` unless the task is held.
    allowed: Option<u32>,
    /// Number of steps that have begun and not ended.
    running: u32,
    /// Number of steps that have ever begun.
    begun: u64,
}

/// A running step of a task. It ends when this is dropped.
#[derive(Debug)]
pub struct RunningStep(HoldPoint);

impl HoldPoint {
    /// Begins a step, unless the task is held.
    pub fn begin(&self) -> Option<RunningStep> {
        let mut state = self.0.lock();
        if let Some(allowed) = &mut state.allowed {
            *allowed = allowed.checked_sub(1)?;
        }
        state.running += 1;
        state.begun += 1;
        Some(RunningStep(self.clone()))
    }

    /// Whether a step could begin now.
    pub fn is_open(&self) -> bool {
        self.0.lock().allowed != Some(0)
    }

    /// Keeps the task from beginning another step, even one that was allowed.
    pub fn hold(&self) {
        self.0.lock().allowed = Some(0);
    }

    /// Holds the task, and allows one more step. Returns the number of that step.
    pub fn allow_step(&self) -> u64 {
        let mut state = self.0.lock();
        let allowed = state.allowed.unwrap_or(0).saturating_add(1);
        state.allowed = Some(allowed);
        state.begun + u64::from(allowed)
    }

    /// Whether the step with this number has begun.
    pub fn has_begun(&self, step: u64) -> bool {
        self.0.lock().begun >= step
    }

    /// Returns the number of steps that have ever begun.
    pub fn steps(&self) -> u64 {
        self.0.lock().begun
    }

    /// Whether the task takes only the steps that it is allowed.
    pub fn is_held(&self) -> bool {
        self.0.lock().allowed.is_some()
    }

    /// Lets the task run freely.
    pub fn release(&self) {
        self.0.lock().allowed = None;
    }

    /// Whether the task is held, but still has a step to begin or to end.
    pub fn is_stepping(&self) -> bool {
        let state = self.0.lock();
        state
            .allowed
            .is_some_and(|allowed| allowed > 0 || state.running > 0)
    }
}

impl Drop for RunningStep {
    fn drop(&mut self) {
        self.0.0.lock().running -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_takes_effect_when_the_running_step_ends() {
        let point = HoldPoint::default();
        let running = point.begin().expect("it is open at first");
        point.hold();
        assert!(point.begin().is_none());
        assert!(point.is_stepping());
        drop(running);
        assert!(!point.is_stepping());
        point.release();
        assert!(point.begin().is_some());
    }

    #[test]
    fn a_held_task_takes_exactly_the_allowed_steps() {
        let point = HoldPoint::default();
        let steps = [point.allow_step(), point.allow_step()];
        assert_eq!(steps, [1, 2]);
        assert!(point.is_open() && point.is_stepping());
        assert_eq!(std::iter::from_fn(|| point.begin()).take(3).count(), 2);
        assert!(!point.is_open() && !point.is_stepping());
        assert!(point.has_begun(2));
    }

    #[test]
    fn a_hold_withdraws_an_allowed_step() {
        let point = HoldPoint::default();
        let step = point.allow_step();
        point.hold();
        assert!(!point.is_stepping() && !point.has_begun(step));
    }
}
