//! The arguments of a function that scripts call, checked as Lua's own libraries check theirs.

use mlua::{Function, IntoLua, Lua, LuaString, MultiValue, Value};

/// Error of a native function. The script sees it as a string, prefixed with the location of the call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CallError(pub(crate) String);

impl From<mlua::Error> for CallError {
    fn from(error: mlua::Error) -> Self {
        Self(match error {
            mlua::Error::MemoryError(message) => message,
            error => error.to_string(),
        })
    }
}

/// Return values of a function.
pub(crate) type Results = Result<MultiValue, CallError>;

/// Fails if a function has as many results as Lua's stack holds (`LUAI_MAXCSTACK`).
pub(crate) fn check_room(results: &MultiValue) -> Result<(), CallError> {
    if results.len() >= 8000 {
        return Err(CallError("too many results to unpack".to_owned()));
    }
    Ok(())
}

/// The arguments of one call.
pub(crate) struct Arguments<'l> {
    pub(crate) lua: &'l Lua,
    function: &'static str,
    values: Vec<Value>,
}

/// Says whether the running script must stop. It is kept in the application data of the machine.
pub(crate) struct MustStop(pub(crate) Box<dyn Fn() -> bool>);

impl Arguments<'_> {
    /// Fails if the script must stop. A function whose work can outgrow its arguments calls this as it goes.
    pub(crate) fn check_running(&self) -> Result<(), CallError> {
        match self.lua.app_data_ref::<MustStop>() {
            Some(must_stop) if must_stop.0() => Err(CallError("stopped".to_owned())),
            _ => Ok(()),
        }
    }

    /// Returns the number of arguments.
    pub(crate) fn count(&self) -> usize {
        self.values.len()
    }

    /// Returns the argument at a 1-based index, or nil if there is none.
    pub(crate) fn value(&self, index: usize) -> &Value {
        const NIL: Value = Value::Nil;
        self.values.get(index - 1).unwrap_or(&NIL)
    }

    pub(crate) fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns Lua's error for a bad argument.
    pub(crate) fn bad_argument(&self, index: usize, reason: &str) -> CallError {
        let function = self.function;
        CallError(format!("bad argument #{index} to '{function}' ({reason})"))
    }

    fn expected(&self, index: usize, wanted: &str) -> CallError {
        let got = match self.values.get(index - 1) {
            Some(value) => type_name(value),
            None => "no value",
        };
        self.bad_argument(index, &format!("{wanted} expected, got {got}"))
    }

    /// Returns an argument as a number, converting a numeric string.
    pub(crate) fn number(&self, index: usize) -> Result<f64, CallError> {
        let found = match self.value(index) {
            Value::Integer(value) => Some(*value as f64),
            Value::Number(value) => Some(*value),
            text @ Value::String(_) => self.lua.coerce_number(text.clone())?,
            _ => None,
        };
        found.ok_or_else(|| self.expected(index, "number"))
    }

    /// Returns an argument as a number, truncated to an integer.
    pub(crate) fn integer(&self, index: usize) -> Result<i64, CallError> {
        Ok(self.number(index)? as i64)
    }

    /// Like [`Self::integer`], but returns `default` for a missing argument.
    pub(crate) fn integer_or(&self, index: usize, default: i64) -> Result<i64, CallError> {
        match self.value(index) {
            Value::Nil => Ok(default),
            _ => self.integer(index),
        }
    }

    /// Returns an argument as a string, converting a number.
    pub(crate) fn string(&self, index: usize) -> Result<LuaString, CallError> {
        let value = self.value(index);
        if let Value::String(text) = value {
            return Ok(text.clone());
        }
        let found = match value {
            Value::Integer(_) | Value::Number(_) => self.lua.coerce_string(value.clone())?,
            _ => None,
        };
        found.ok_or_else(|| self.expected(index, "string"))
    }

    /// Returns a single value to the script.
    pub(crate) fn returning(&self, value: impl IntoLua) -> Results {
        Ok(MultiValue::from_vec(vec![value.into_lua(self.lua)?]))
    }
}

/// Returns the name of a value's type in Lua.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        value => value.type_name(),
    }
}

/// Creates a Lua function that returns true and its results, or false and an error message. `sandbox.lua` raises the
/// error, because an error raised from Rust would not be a string.
pub(crate) fn function(
    lua: &Lua,
    name: &'static str,
    body: impl Fn(&Arguments<'_>) -> Results + 'static,
) -> mlua::Result<Function> {
    lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments {
            lua,
            function: name,
            values: values.into_vec(),
        };
        let (is_ok, mut results) = match body(&arguments) {
            Ok(results) => (true, results),
            Err(CallError(reason)) => (false, MultiValue::from_vec(vec![reason.into_lua(lua)?])),
        };
        results.push_front(Value::Boolean(is_ok));
        Ok(results)
    })
}
