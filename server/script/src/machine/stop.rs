//! Stops a running script.

use super::state::State;
use crate::arguments::MustStop;
use mlua::{HookTriggers, Lua, VmState};
use std::rc::Rc;

/// Number of instructions between two checks whether the script must stop. A call of a library function is only one, so
/// those that can take long check too.
const CHECK_INSTRUCTIONS: u32 = 2_000;

/// Installs the hook that polls whether the script must stop.
pub(super) fn install_hook(lua: &Lua, state: &Rc<State>) -> mlua::Result<()> {
    let (state, shared) = (Rc::clone(state), Rc::clone(state));
    lua.set_app_data(MustStop(Box::new(move || shared.check_stop())));
    let triggers = HookTriggers::new().every_nth_instruction(CHECK_INSTRUCTIONS);
    lua.set_global_hook(triggers, move |lua, _| {
        poll(lua, &state).map(|()| VmState::Continue)
    })
}

/// Stops the script if it must stop.
pub(super) fn poll(lua: &Lua, state: &Rc<State>) -> mlua::Result<()> {
    if state.check_stop() {
        return Err(stop(lua, state)?);
    }
    Ok(())
}

/// Stops the running script. Returns the error to raise.
pub(super) fn stop(lua: &Lua, state: &Rc<State>) -> mlua::Result<mlua::Error> {
    state.is_stopped.set(true);
    fail_always(lua)?;
    Ok(mlua::Error::runtime("stopped"))
}

/// Makes every further instruction fail, so that a script cannot catch the error and continue. This applies to the
/// current coroutine. Other coroutines follow when their own hook runs next.
fn fail_always(lua: &Lua) -> mlua::Result<()> {
    let triggers = HookTriggers::new().every_nth_instruction(1);
    lua.set_global_hook(triggers, |lua, _| {
        fail_always(lua)?;
        Err(mlua::Error::runtime("stopped"))
    })
}
