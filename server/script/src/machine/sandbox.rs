//! Runs scripts and libraries in the environment that `sandbox.lua` builds.

use super::native::{self, SANDBOX, read_flags};
use crate::json_settings::ARRAY_METATABLE;
use crate::library::Function;
use crate::lua::{
    Contents, Error, Kept, Lua, NewTable, Outcome, Result, Stack, Table, Value, check_size,
};
use crate::number::general;
use crate::reply::{self, FIELDS};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use tandem_proto::Reply;

/// The keys and the other arguments of a script or a function.
#[derive(Debug, Clone, Copy, Default)]
pub struct Inputs<'a> {
    /// The table `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// The table `ARGV`.
    pub arguments: &'a [&'a [u8]],
}

/// Code that can run, and its name for errors.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) body: &'a Kept,
    pub(super) name: &'a [u8],
    /// Whether it takes its inputs as parameters, and not as globals.
    pub(super) is_function: bool,
}

/// The values that `sandbox.lua` returns.
pub(super) struct Sandbox {
    /// The table behind the read-only globals.
    globals: Kept,
    locate: Kept,
    begin_loading: Kept,
    end_loading: Kept,
}

impl Sandbox {
    pub(super) fn build(lua: &mut Lua) -> Result<Self> {
        let code = lua.enter(|stack| {
            // Each table of a result is asked for these. Strings that exist are not allocated again.
            for name in FIELDS {
                stack.keep(name)?;
            }
            stack.compile(include_bytes!("../sandbox.lua"), SANDBOX)
        })?;
        let sandbox = lua.call(None, &code, native::push, |stack, outcome| {
            let built = outcome.map_err(error_of)?.to_table()?;
            built.get("shown", |shown| stack.set_globals(shown.to_table()?))?;
            built.get("array_meta", |meta| {
                stack.name_metatable(ARRAY_METATABLE, meta.to_table()?)
            })?;
            let keep = |name: &str| built.get(name, |value| stack.keep(value));
            Ok(Self {
                globals: keep("globals")?,
                locate: keep("locate")?,
                begin_loading: keep("begin_loading")?,
                end_loading: keep("end_loading")?,
            })
        });
        lua.enter(|stack| stack.release(code));
        sandbox
    }

    /// Runs a script or a function, and writes its result or its error.
    pub(super) fn run(
        &self,
        lua: &mut Lua,
        entry: Entry<'_>,
        inputs: Inputs<'_>,
        reply: &mut Reply<'_>,
    ) -> Result {
        let keys = List(inputs.keys);
        let arguments = List(inputs.arguments);
        let write = |stack: &Stack<'_>, outcome: Outcome<'_>| match outcome {
            Ok(result) => reply::write_result(stack, result, reply),
            Err(error) => describe(error, entry.name).map(|text| reply.error(&text)),
        };
        if entry.is_function {
            let push_inputs = |stack: &Stack<'_>| {
                stack.push(keys)?;
                stack.push(arguments)
            };
            return lua.call(Some(&self.locate), entry.body, push_inputs, write);
        }
        let set = lua.set_fields(&self.globals, [("KEYS", keys), ("ARGV", arguments)]);
        let ran = set.and_then(|()| lua.call(Some(&self.locate), entry.body, |_| Ok(()), write));
        lua.set_fields(&self.globals, [("KEYS", Value::Nil), ("ARGV", Value::Nil)])?;
        ran
    }

    /// Runs the code of a library. [`Self::end_loading`] must follow, even after an error.
    pub(super) fn begin_loading(&self, lua: &mut Lua, body: &Kept) -> Result {
        let check = |_: &Stack<'_>, outcome: Outcome<'_>| outcome.map(drop).map_err(error_of);
        lua.call(Some(&self.locate), &self.begin_loading, |_| Ok(()), check)?;
        lua.call(Some(&self.locate), body, |_| Ok(()), check)
    }

    /// Returns the functions that the library has registered. Their callbacks are added to `callbacks`.
    pub(super) fn end_loading(
        &self,
        lua: &mut Lua,
        callbacks: &mut BTreeMap<String, Kept>,
    ) -> Result<Vec<Function>> {
        let read = |stack: &Stack<'_>, outcome: Outcome<'_>| {
            let registered = outcome.map_err(error_of)?.to_table()?;
            read_functions(stack, registered, callbacks)
        };
        lua.call(None, &self.end_loading, |_| Ok(()), read)
    }
}

fn read_functions(
    stack: &Stack<'_>,
    registered: Table<'_>,
    callbacks: &mut BTreeMap<String, Kept>,
) -> Result<Vec<Function>> {
    let mut functions = Vec::new();
    let mut copied_bytes = 0;
    for index in 1..=registered.len() {
        registered.get(index as f64, |entry| {
            let entry = entry.to_table()?;
            let function = Function {
                name: text_of(entry, "name")?.unwrap_or_default(),
                description: text_of(entry, "description")?,
                flags: entry
                    .get("flags", |flags| read_flags(flags.to_table()?))?
                    .unwrap_or_default(),
            };
            copied_bytes += function.description.as_ref().map_or(0, String::len);
            check_size(copied_bytes, stack.state().bytes_max)?;
            let callback = entry.get("callback", |callback| stack.keep(callback))?;
            callbacks.insert(function.name.clone(), callback);
            functions.push(function);
            Ok(())
        })?;
    }
    Ok(functions)
}

/// An array of strings.
#[derive(Clone, Copy)]
struct List<'a>(&'a [&'a [u8]]);

impl Contents for List<'_> {
    fn elements(&self) -> usize {
        self.0.len()
    }

    fn fill(self, table: &mut NewTable<'_>) -> Result {
        self.0.iter().try_for_each(|word| table.push(*word))
    }
}

fn text_of(table: Table<'_>, field: &str) -> Result<Option<String>> {
    table.get(field, |value| {
        Ok(match value {
            Value::String(text) => Some(String::from_utf8_lossy(text).into_owned()),
            Value::Number(number) => Some(general(number, 14)),
            _ => None,
        })
    })
}

/// Converts an error that Lua has caught.
fn error_of(error: Value<'_>) -> Error {
    let reason = match error {
        Value::Table(table) => text_of(table, "err").ok().flatten(),
        // Lua calls no error handler when an allocation fails.
        Value::String(text) => Some(format!("ERR {}", String::from_utf8_lossy(text))),
        _ => None,
    };
    Error::new(reason.as_deref().unwrap_or("ERR unknown error"))
}

/// Returns the message of a caught error with the name of the script and the line.
fn describe(error: Value<'_>, name: &[u8]) -> Result<String> {
    let mut text = error_of(error).to_string();
    if let Value::Table(table) = error
        && let Some(source) = text_of(table, "source")?
        && let Some(line) = table.get("line", |line| Ok(line.as_integer()))?
    {
        let name = String::from_utf8_lossy(name);
        // Writing into a String cannot fail.
        let _ = write!(text, " script: {name}, on {source}:{line}.");
    }
    Ok(text)
}
