//! Runs scripts and libraries in the environment that `sandbox.lua` builds.

use super::native::{self, SANDBOX, read_flags};
use crate::library::Function;
use crate::lua::{Error, Kept, Push, Result, Stack, Table, Value, check_size};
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
    pub(super) fn build(stack: &Stack<'_>) -> Result<Self> {
        // Each table of a result is asked for these. Strings that exist are not allocated again.
        FIELDS
            .into_iter()
            .try_for_each(|name| stack.keep(name).map(drop))?;
        let code = stack.compile(include_bytes!("../sandbox.lua"), SANDBOX)?;
        let read = |built: Table<'_>| {
            built.get("shown", |shown| stack.set_globals(table_of(shown)?))?;
            let keep = |name: &str| built.get(name, |value| stack.keep(value));
            Ok(Self {
                globals: keep("globals")?,
                locate: keep("locate")?,
                begin_loading: keep("begin_loading")?,
                end_loading: keep("end_loading")?,
            })
        };
        let sandbox = stack.call(
            None,
            &code,
            || native::push(stack),
            |built| read(table_of(built.map_err(error_of)?)?),
        );
        stack.release(code);
        sandbox
    }

    /// Runs a script or a function, and writes its result or its error.
    pub(super) fn run(
        &self,
        stack: &Stack<'_>,
        entry: Entry<'_>,
        inputs: Inputs<'_>,
        reply: &mut Reply<'_>,
    ) -> Result {
        let (keys, arguments) = (List(inputs.keys), List(inputs.arguments));
        let mut call = |push_arguments: &dyn Fn() -> Result| {
            stack.call(
                Some(&self.locate),
                entry.body,
                push_arguments,
                |ran| match ran {
                    Ok(result) => reply::write_result(stack, result, reply),
                    Err(error) => describe(error, entry.name).map(|text| reply.error(&text)),
                },
            )
        };
        if entry.is_function {
            return call(&|| stack.push(keys).and_then(|()| stack.push(arguments)));
        }
        stack.with(&self.globals, |globals| {
            let globals = table_of(globals)?;
            let set = globals
                .set("KEYS", keys)
                .and_then(|()| globals.set("ARGV", arguments));
            let ran = set.and_then(|()| call(&|| Ok(())));
            globals.set("KEYS", Value::Nil)?;
            globals.set("ARGV", Value::Nil)?;
            ran
        })
    }

    /// Runs the code of a library. [`Self::end_loading`] must follow, even after an error.
    pub(super) fn begin_loading(&self, stack: &Stack<'_>, body: &Kept) -> Result {
        [&self.begin_loading, body]
            .into_iter()
            .try_for_each(|function| {
                stack.call(
                    Some(&self.locate),
                    function,
                    || Ok(()),
                    |ran| ran.map(drop).map_err(error_of),
                )
            })
    }

    /// Returns the functions that the library has registered. Their callbacks are added to `callbacks`.
    pub(super) fn end_loading(
        &self,
        stack: &Stack<'_>,
        callbacks: &mut BTreeMap<String, Kept>,
    ) -> Result<Vec<Function>> {
        let (mut functions, mut copied_bytes) = (Vec::new(), 0);
        let mut read = |entry: Table<'_>| {
            let function = Function {
                name: text_of(entry, "name")?.unwrap_or_default(),
                description: text_of(entry, "description")?,
                flags: entry
                    .get("flags", |flags| read_flags(table_of(flags)?))?
                    .unwrap_or_default(),
            };
            copied_bytes += function.description.as_ref().map_or(0, String::len);
            check_size(copied_bytes, stack.state().bytes_max)?;
            let callback = entry.get("callback", |callback| stack.keep(callback))?;
            callbacks.insert(function.name.clone(), callback);
            functions.push(function);
            Ok(())
        };
        stack.call(
            None,
            &self.end_loading,
            || Ok(()),
            |registered| {
                let registered = table_of(registered.map_err(error_of)?)?;
                (1..=registered.len()).try_for_each(|index| {
                    registered.get(index as f64, |entry| read(table_of(entry)?))
                })
            },
        )?;
        Ok(functions)
    }
}

/// An array of strings.
#[derive(Clone, Copy)]
struct List<'a>(&'a [&'a [u8]]);

impl Push for List<'_> {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        stack.push_table(self.0.len(), 0, |table| {
            self.0
                .iter()
                .try_for_each(|word| table.append(|| stack.push(*word)))
        })
    }
}

fn table_of(value: Value<'_>) -> Result<Table<'_>> {
    value.as_table().ok_or_else(|| Error::new("table expected"))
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
    Error::new(reason.as_deref().unwrap_or("ERR execution failure"))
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
