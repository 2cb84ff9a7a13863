//! Says for whom the level of the data set waits. That harms no client, so it only explains `Progressing=False`.

use super::status_input::StatusInput;

/// Reason of `Progressing` once the resource's own update is over, while the level has not risen.
pub(crate) const WAITING_FOR_LEVEL: &str = "WaitingForLevel";

/// Describes the wait, if an instance reports one.
pub(super) fn wait(input: &StatusInput<'_>) -> Option<String> {
    let names = input.groups.iter().flat_map(|group| &group.instances);
    let levels = names.filter_map(|name| {
        let status = input.observed.fresh_status(name, &input.fleet.timing)?;
        Some((name.as_str(), status.level.as_deref()))
    });
    let mut reported = levels.clone().filter_map(|(_, level)| level);
    let waiting = reported.find(|it| !it.awaited.is_empty())?;
    // The servers know each other only by address.
    let previous = levels.filter(|(_, level)| level.is_none());
    let previous: Vec<&str> = previous.map(|(name, _)| name).collect();
    let (awaited, remedy) = if previous.is_empty() {
        let remedy =
            "It rises half a minute after the last server of release 0.3.0 is upgraded or removed";
        (waiting.awaited.clone(), remedy)
    } else {
        let remedy = "Set spec.image to the new release, which replaces the pods of release 0.3.0";
        (previous.join(", "), remedy)
    };
    let level = waiting.level;
    Some(format!(
        "The data set stays at level {level}, and waits for {awaited}. {remedy}."
    ))
}
