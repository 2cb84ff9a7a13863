//! Calls `variables.lua`, which inspects, saves and restores the state of a library.

use crate::captures::uses_in;
use crate::lua::{Error, Kept, Lua, Outcome, Result, Stack, Value};

/// The functions that `variables.lua` returns.
pub(super) struct Variables {
    can_change: Kept,
    save: Kept,
    restore: Kept,
    forget: Kept,
}

impl Variables {
    pub(super) fn build(lua: &mut Lua) -> Result<Self> {
        let source = include_bytes!("../variables.lua");
        let code = lua.enter(|stack| stack.compile(source, c"=variables"))?;
        let read = |stack: &Stack<'_>, outcome: Outcome<'_>| {
            let built = returned(outcome)?.to_table()?;
            let keep = |name: &str| built.get(name, |value| stack.keep(value));
            Ok(Self {
                can_change: keep("can_change")?,
                save: keep("save")?,
                restore: keep("restore")?,
                forget: keep("forget")?,
            })
        };
        let variables = lua.call(None, &code, |_| Ok(()), read);
        lua.enter(|stack| stack.release(code));
        variables
    }

    /// Whether the callbacks that `chunk` has registered may change its variables. In doubt, they may.
    pub(super) fn can_change<'k>(
        &self,
        lua: &mut Lua,
        chunk: &Kept,
        mut callbacks: impl Iterator<Item = &'k Kept>,
    ) -> bool {
        let push_arguments = |stack: &Stack<'_>| {
            let compiled = stack.dump(chunk)?;
            let uses = uses_in(&compiled).ok_or_else(|| Error::new("invalid chunk"))?;
            stack.push_table(0, 0, |list| callbacks.try_for_each(|body| list.push(body)))?;
            stack.push_table(0, uses.len(), |table| {
                uses.iter()
                    .try_for_each(|(name, found)| table.set(*name, found.name()))
            })
        };
        let read =
            |_: &Stack<'_>, outcome: Outcome<'_>| Ok(!matches!(outcome, Ok(Value::Boolean(false))));
        lua.without_polling(|lua| lua.call(None, &self.can_change, push_arguments, read))
            .unwrap_or(true)
    }

    /// Saves all that a function can change, and returns the number of values. [`Self::forget`] must follow.
    pub(super) fn save(&self, lua: &mut Lua, function: &Kept) -> Result<i64> {
        run(lua, &self.save, |stack| stack.push(function))
    }

    pub(super) fn restore(&self, lua: &mut Lua) -> Result {
        run(lua, &self.restore, |_| Ok(())).map(drop)
    }

    pub(super) fn forget(&self, lua: &mut Lua) -> Result {
        run(lua, &self.forget, |_| Ok(())).map(drop)
    }
}

/// Runs a function to its end, even if the script must stop. Returns its result, or 0 if it has none.
fn run(
    lua: &mut Lua,
    function: &Kept,
    push_arguments: impl FnOnce(&Stack<'_>) -> Result,
) -> Result<i64> {
    let read =
        |_: &Stack<'_>, outcome: Outcome<'_>| Ok(returned(outcome)?.as_integer().unwrap_or(0));
    lua.without_polling(|lua| lua.call(None, function, push_arguments, read))
}

/// These functions fail only for lack of memory.
fn returned(outcome: Outcome<'_>) -> Result<Value<'_>> {
    outcome.map_err(|_| Error::Memory)
}
