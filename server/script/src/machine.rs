//! One Lua interpreter with its sandbox, for one thread.

mod call;
mod native;
mod state;
mod stop;

use crate::calls::keep_callers;
use crate::host::Host;
use crate::library::{Function, Library, LibraryError};
use crate::module::cjson;
use crate::script::{Digest, Script, code};
use crate::{ScriptFlags, memory, reply};
use mlua::chunk::ChunkMode;
use mlua::{Lua, LuaOptions, LuaString, StdLib, Table, Value};
use state::State;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;
use stop::install_hook;
use tandem_proto::{Protocol, Reply};

/// Most compiled scripts in the cache.
const SCRIPTS_MAX: usize = 1000;
/// Most loaded libraries in the cache.
const LIBRARIES_MAX: usize = 1000;
/// Memory use above which garbage is collected after a script.
const MEMORY_BYTES_KEPT: usize = 16 << 20;

/// The keys and the other arguments of a script or a function.
#[derive(Debug, Clone, Copy, Default)]
pub struct Inputs<'a> {
    /// The table `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// The table `ARGV`.
    pub arguments: &'a [&'a [u8]],
}

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// The script finished, and its result or error is written as the reply.
    Done,
    /// The script was interrupted. No reply is written.
    Stopped,
}

/// A Lua interpreter that runs scripts and functions.
pub struct Machine {
    lua: Lua,
    state: Rc<State>,
    /// Runs a script or a function; see `sandbox.lua`.
    run: mlua::Function,
    load: mlua::Function,
    /// Runs a command of a script.
    call: mlua::Function,
    /// Compiled scripts by their digests.
    scripts: BTreeMap<Digest, mlua::Function>,
    /// The functions of each library, by their names.
    libraries: BTreeMap<String, (Digest, Table)>,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine")
            .field("scripts", &self.scripts.len())
            .field("libraries", &self.libraries.len())
            .finish_non_exhaustive()
    }
}

impl Machine {
    /// Creates an interpreter. `version` is the Redis version that scripts see, `seed` initializes `math.random`, and
    /// `bytes_max` is the memory limit. `must_stop` is polled while a script runs. The thread needs a stack of
    /// [`STACK_BYTES`](crate::STACK_BYTES).
    ///
    /// # Errors
    /// Fails if the memory limit is exceeded.
    pub fn new(
        version: &str,
        seed: u64,
        bytes_max: usize,
        must_stop: impl Fn() -> bool + 'static,
    ) -> Result<Self, mlua::Error> {
        Self::open(Rc::new(State {
            version: version.to_owned(),
            bytes_max,
            must_stop: Box::new(must_stop),
            is_stopped: Cell::new(false),
            is_dry_run: Cell::new(false),
            protocol: Cell::new(Protocol::Resp2),
            random: Cell::new(seed),
            cjson: Rc::default(),
            log: RefCell::default(),
            log_bytes: Cell::new(0),
        }))
    }

    fn open(state: Rc<State>) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::OS;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        memory::limit(&lua, state.bytes_max)?;
        let native = native::create(&lua, &state)?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
        let (globals, run, load) =
            sandbox.call::<(Table, mlua::Function, mlua::Function)>(native)?;
        lua.set_globals(globals)?;
        install_hook(&lua, &state)?;
        Ok(Self {
            scripts: BTreeMap::new(),
            call: call::create(&lua, &state)?,
            lua,
            state,
            run,
            load,
            libraries: BTreeMap::new(),
        })
    }

    /// Collects garbage if there is much. If scripts and libraries still hold half of the limit, replaces the
    /// interpreter, so that they cannot starve later scripts. They are compiled again when they are called.
    fn release_memory(&mut self) {
        let half = self.state.bytes_max / 2;
        if self.lua.used_memory() <= MEMORY_BYTES_KEPT.min(half) {
            return;
        }
        // Both steps are retried after the next script if they fail.
        drop(self.lua.gc_collect());
        if self.lua.used_memory() > half
            && let Ok(fresh) = Self::open(Rc::clone(&self.state))
        {
            *self = fresh;
        }
    }

    /// Forgets all compiled scripts.
    pub fn forget_scripts(&mut self) {
        self.scripts.clear();
    }

    /// Returns the memory use of the interpreter.
    pub fn used_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Compiles a script, unless it is compiled already.
    ///
    /// # Errors
    /// Returns Redis' error message if the script does not compile.
    pub fn compile(&mut self, script: &Script) -> Result<(), String> {
        self.function(script).map(drop)
    }

    fn function(&mut self, script: &Script) -> Result<mlua::Function, String> {
        let text = |error: mlua::Error| {
            let reason = message(&error);
            format!("Error compiling script (new function): {reason}")
        };
        if let Some(compiled) = self.scripts.get(&script.digest) {
            return Ok(compiled.clone());
        }
        self.release_memory();
        let compiled = compile(&self.lua, script.code(), "@user_script").map_err(text)?;
        if self.scripts.len() == SCRIPTS_MAX {
            self.forget_scripts();
        }
        self.scripts.insert(script.digest, compiled.clone());
        Ok(compiled)
    }

    /// Runs a script.
    pub fn run(
        &mut self,
        script: &Script,
        inputs: Inputs<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Ended {
        let body = match self.function(script) {
            Ok(body) => body,
            Err(reason) => {
                reply.error_display(format_args!("ERR {reason}"));
                return Ended::Done;
            }
        };
        let name = String::from_utf8_lossy(&script.digest);
        self.execute(&body, &name, false, inputs, host, reply)
    }

    /// Runs a function, after loading its library if necessary.
    pub fn call(
        &mut self,
        library: &Library,
        name: &str,
        inputs: Inputs<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Ended {
        let loaded = self.libraries.get(&library.name);
        if loaded.is_none_or(|(digest, _)| *digest != library.digest)
            && let Err(error) = self.load(&library.code)
        {
            reply.error_display(format_args!("ERR {error}"));
            return Ended::Done;
        }
        let functions = self.libraries.get(&library.name);
        let body = functions.and_then(|(_, functions)| functions.raw_get(name).ok());
        let Some(body) = body else {
            reply.error("ERR Function not found");
            return Ended::Done;
        };
        self.execute(&body, name, true, inputs, host, reply)
    }

    fn execute(
        &mut self,
        body: &mlua::Function,
        name: &str,
        is_function: bool,
        inputs: Inputs<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Ended {
        let start = reply.written().len();
        let state = Rc::clone(&self.state);
        state.protocol.set(Protocol::Resp2);
        state.is_dry_run.set(false);
        memory::forget_arguments(&self.lua);
        state.cjson.set(cjson::Settings::default());
        let ran = (|| {
            let keys = list(&self.lua, inputs.keys)?;
            let arguments = list(&self.lua, inputs.arguments)?;
            let words = (&self.call, body, keys, arguments, is_function);
            let (is_ok, result): (bool, Value) = call::with_host(host, || self.run.call(words))?;
            if is_ok {
                reply::write_result(
                    &result,
                    state.protocol.get(),
                    state.bytes_max,
                    &|| state.check_stop(),
                    reply,
                )
            } else {
                reply.error(&failure(&result, name)?);
                Ok(())
            }
        })();
        for (level, line) in state.log.take() {
            host.log(level, &line);
        }
        state.log_bytes.set(0);
        self.release_memory();
        if state.is_stopped.replace(false) {
            reply.rewind(start);
            // Installing the hook allocates a few bytes. Without the hook, no script could be stopped.
            if install_hook(&self.lua, &state).is_err() {
                reply.error("ERR not enough memory");
                return Ended::Done;
            }
            return Ended::Stopped;
        }
        if let Err(error) = ran {
            reply.rewind(start);
            let reason = message(&error);
            reply.error_display(format_args!("ERR Error running script {name}, {reason}"));
        }
        Ended::Done
    }

    /// Runs the code of a library, and keeps the functions that it registers.
    ///
    /// # Errors
    /// Fails if the code is invalid, raises an error or registers no function.
    pub fn load(&mut self, text: &[u8]) -> Result<Library, LibraryError> {
        let mut library = Library::parse(text)?;
        self.release_memory();
        let body = compile(&self.lua, code(text), "@user_function")
            .map_err(|error| LibraryError::Compile(message(&error)))?;
        let ran = self.load.call::<(bool, Value)>(body);
        if self.state.is_stopped.replace(false) {
            drop(install_hook(&self.lua, &self.state));
            return Err(LibraryError::Register(
                "ERR FUNCTION LOAD timeout".to_owned(),
            ));
        }
        let register = |error: mlua::Error| LibraryError::Register(message(&error));
        let registered = match ran.map_err(register)? {
            (true, Value::Table(registered)) => registered,
            (_, reason) => {
                let reason = reason_of(&reason).map_err(register)?;
                return Err(LibraryError::Register(reason));
            }
        };
        let functions = self.lua.create_table().map_err(register)?;
        let mut copied_bytes = 0;
        for one in registered.sequence_values::<Table>() {
            let (function, callback) = one.and_then(|one| read_function(&one)).map_err(register)?;
            copied_bytes += function.description.as_ref().map_or(0, String::len);
            memory::check(copied_bytes, self.state.bytes_max).map_err(register)?;
            functions
                .raw_set(function.name.as_str(), callback)
                .map_err(register)?;
            library.functions.push(function);
        }
        if library.functions.is_empty() {
            return Err(LibraryError::NoFunctions);
        }
        if self.libraries.len() >= LIBRARIES_MAX {
            // Libraries are loaded again on their next call.
            self.libraries.clear();
        }
        let loaded = (library.digest, functions);
        self.libraries.insert(library.name.clone(), loaded);
        Ok(library)
    }
}

fn compile(lua: &Lua, code: &[u8], name: &str) -> mlua::Result<mlua::Function> {
    let chunk = lua.load(code).set_name(name).set_mode(ChunkMode::Text);
    let compiled = chunk.into_function()?;
    match keep_callers(compiled.dump(false)) {
        Some(kept) => lua
            .load(kept)
            .set_name(name)
            .set_mode(ChunkMode::Binary)
            .into_function(),
        None => Ok(compiled),
    }
}

fn list(lua: &Lua, words: &[&[u8]]) -> mlua::Result<Table> {
    let table = lua.create_table_with_capacity(words.len(), 0)?;
    for (at, word) in words.iter().enumerate() {
        table.raw_set(at + 1, lua.create_string(word)?)?;
    }
    Ok(table)
}

/// Returns the message of an error without the stack trace.
fn message(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } | mlua::Error::MemoryError(message) => {
            message.clone()
        }
        error => {
            let text = error.to_string();
            text.lines().next().unwrap_or_default().to_owned()
        }
    }
}

/// Returns the message of an error that `sandbox.lua` has caught.
fn reason_of(error: &Value) -> mlua::Result<String> {
    let reason: Option<LuaString> = match error {
        Value::Table(table) => table.raw_get("err")?,
        // Lua calls no error handler when an allocation fails.
        Value::String(text) => return Ok(format!("ERR {}", text.to_string_lossy())),
        _ => None,
    };
    Ok(reason.map_or_else(
        || "ERR execution failure".to_owned(),
        |reason| reason.to_string_lossy(),
    ))
}

/// Returns the message of a caught error with the name of the script and the line.
fn failure(error: &Value, name: &str) -> mlua::Result<String> {
    let mut text = reason_of(error)?;
    if let Value::Table(table) = error
        && let Some(source) = table.raw_get::<Option<LuaString>>("source")?
        && let Some(line) = table.raw_get::<Option<i64>>("line")?
    {
        let source = source.to_string_lossy();
        // Writing into a String cannot fail.
        let _ = write!(text, " script: {name}, on {source}:{line}.");
    }
    Ok(text)
}

/// Reads an entry that `redis.register_function` has recorded.
fn read_function(entry: &Table) -> mlua::Result<(Function, mlua::Function)> {
    let mut flags = ScriptFlags::default();
    for name in entry
        .raw_get::<Table>("flags")?
        .sequence_values::<LuaString>()
    {
        flags = flags.union(ScriptFlags::find(&name?.as_bytes()).unwrap_or_default());
    }
    let description: Option<LuaString> = entry.raw_get("description")?;
    let function = Function {
        name: entry.raw_get("name")?,
        description: description.map(|text| text.to_string_lossy()),
        flags,
    };
    Ok((function, entry.raw_get("callback")?))
}
