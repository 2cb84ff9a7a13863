//! One Lua interpreter with its sandbox and its compiled code.

mod call;
mod native;
mod sandbox;
mod variables;

pub use sandbox::Inputs;

use crate::host::Host;
use crate::json_settings::JsonSettings;
use crate::library::{Library, LibraryError};
use crate::lua::{self, Kept, Lua};
use crate::script::{Digest, Script, code};
use crate::state::State;
use sandbox::{Entry, Sandbox};
use std::collections::BTreeMap;
use std::rc::Rc;
use tandem_proto::{Protocol, Reply};
use variables::Variables;

/// Stack size that a thread needs to run scripts. Lua allows 200 nested calls from C, a level of `string.gsub`
/// takes about 10 KiB, and the innermost one may match a long pattern or decode nested JSON.
pub const STACK_BYTES: usize = 16 << 20;

/// Most compiled scripts in the cache.
const SCRIPTS_MAX: usize = 1000;
/// Most loaded libraries in the cache.
const LIBRARIES_MAX: usize = 1000;
/// Garbage is collected after a script if there is this much more of it than live data.
const MEMORY_BYTES_KEPT: usize = 16 << 20;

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
    runner: Runner,
    /// Compiled scripts by their digests.
    scripts: BTreeMap<Digest, Kept>,
    /// The digest and the functions of each library, by their names.
    libraries: BTreeMap<String, (Digest, BTreeMap<String, Kept>)>,
    /// Memory use after the last collection.
    live_bytes: usize,
    /// The settings of `cjson`, while the state of a library is saved.
    saved: Option<JsonSettings>,
}

// SAFETY: Lua keeps nothing per thread. All clones of each `Rc`, and all pointers to the interpreter, are inside the
// machine, and no method returns one. The callback of the caller is `Send`.
#[expect(unsafe_code, reason = "Lua is a C library")]
unsafe impl Send for Machine {}

struct Runner {
    lua: Lua,
    state: Rc<State>,
    sandbox: Sandbox,
    variables: Variables,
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
    /// [`STACK_BYTES`].
    ///
    /// # Errors
    /// Returns a message if the memory limit is exceeded.
    pub fn new(
        version: &str,
        seed: u64,
        bytes_max: usize,
        must_stop: impl Fn() -> bool + Send + 'static,
    ) -> Result<Self, String> {
        let state = State::new(version, seed, bytes_max, must_stop);
        Self::open(Rc::new(state)).map_err(|error| error.to_string())
    }

    fn open(state: Rc<State>) -> lua::Result<Self> {
        let mut lua = Lua::new(Rc::clone(&state))?;
        let variables = Variables::build(&mut lua)?;
        let sandbox = Sandbox::build(&mut lua)?;
        lua.poll_regularly();
        Ok(Self {
            runner: Runner {
                lua,
                state,
                sandbox,
                variables,
            },
            scripts: BTreeMap::new(),
            libraries: BTreeMap::new(),
            live_bytes: 0,
            saved: None,
        })
    }

    /// Collects garbage if there is much. If scripts and libraries still hold half of the limit, replaces the
    /// interpreter, so that they cannot starve later scripts. They are compiled again when they are called.
    fn release_memory(&mut self) {
        let half = self.runner.state.bytes_max / 2;
        if self.used_bytes() <= (MEMORY_BYTES_KEPT + 2 * self.live_bytes).min(half) {
            return;
        }
        self.runner.lua.collect();
        self.live_bytes = self.used_bytes();
        // If this fails, it is tried again after the next script.
        if self.used_bytes() > half
            && let Ok(fresh) = Self::open(Rc::clone(&self.runner.state))
        {
            *self = fresh;
        }
    }

    /// Forgets all compiled scripts.
    pub fn forget_scripts(&mut self) {
        self.runner.release(std::mem::take(&mut self.scripts));
    }

    /// Returns the memory use of the interpreter.
    pub fn used_bytes(&self) -> usize {
        self.runner.lua.used_bytes()
    }

    /// Compiles a script, unless it is compiled already.
    ///
    /// # Errors
    /// Returns Redis' error message if the script does not compile.
    pub fn compile(&mut self, script: &Script) -> Result<(), String> {
        if self.scripts.contains_key(&script.digest) {
            return Ok(());
        }
        self.release_memory();
        let compiled = (self.runner.lua)
            .enter(|stack| stack.compile(script.code(), c"@user_script"))
            .map_err(|error| format!("Error compiling script (new function): {error}"))?;
        if self.scripts.len() == SCRIPTS_MAX {
            self.forget_scripts();
        }
        self.scripts.insert(script.digest, compiled);
        Ok(())
    }

    /// Runs a script.
    pub fn run(
        &mut self,
        script: &Script,
        inputs: Inputs<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Ended {
        let Some(body) = self.scripts.get(&script.digest) else {
            let Err(reason) = self.compile(script) else {
                return self.run(script, inputs, host, reply);
            };
            reply.error_display(format_args!("ERR {reason}"));
            return Ended::Done;
        };
        let entry = Entry {
            body,
            name: &script.digest,
            is_function: false,
        };
        self.runner.state.json.set(JsonSettings::default());
        let ended = self.runner.run(entry, inputs, host, reply);
        self.release_memory();
        ended
    }

    fn ensure_loaded(&mut self, library: &Library) -> Result<(), LibraryError> {
        let loaded = self.libraries.get(&library.name);
        if loaded.is_none_or(|(digest, _)| *digest != library.digest) {
            self.load(&library.code)?;
        }
        Ok(())
    }

    /// Saves the variables that a function can change. If the [`Self::call`] that follows is stopped, it restores them.
    /// Returns the number of values, or `None` if they could not be saved.
    pub fn save_state(&mut self, library: &Library, name: &str) -> Option<usize> {
        self.ensure_loaded(library).ok()?;
        let body = self.libraries.get(&library.name)?.1.get(name)?;
        self.saved = Some(self.runner.state.json.get());
        let count = self.runner.variables.save(&mut self.runner.lua, body);
        usize::try_from(count.ok()?).ok()
    }

    /// Restores the saved state if the call was stopped, and releases it.
    fn settle_state(&mut self, ended: Ended) -> lua::Result {
        let Some(json) = self.saved.take() else {
            return Ok(());
        };
        let runner = &mut self.runner;
        let mut restored = Ok(());
        if ended == Ended::Stopped {
            runner.state.json.set(json);
            restored = runner.variables.restore(&mut runner.lua);
        }
        runner.variables.forget(&mut runner.lua).and(restored)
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
        if let Err(error) = self.ensure_loaded(library) {
            if (self.runner.state.must_stop)() {
                return Ended::Stopped;
            }
            reply.error_display(format_args!("ERR {error}"));
            return Ended::Done;
        }
        let functions = self.libraries.get(&library.name);
        let Some(body) = functions.and_then(|(_, functions)| functions.get(name)) else {
            reply.error("ERR Function not found");
            return Ended::Done;
        };
        let entry = Entry {
            body,
            name: name.as_bytes(),
            is_function: true,
        };
        if !library.has_state {
            self.runner.state.json.set(JsonSettings::default());
        }
        let ended = self.runner.run(entry, inputs, host, reply);
        // A library starts again rather than with half of its state.
        if self.settle_state(ended).is_err()
            && let Some((_, callbacks)) = self.libraries.remove(&library.name)
        {
            self.runner.release(callbacks);
        }
        self.release_memory();
        ended
    }

    /// Runs the code of a library, and keeps the functions that it registers.
    ///
    /// # Errors
    /// Fails if the code is invalid, raises an error or registers no function.
    pub fn load(&mut self, text: &[u8]) -> Result<Library, LibraryError> {
        let mut library = Library::parse(text)?;
        self.release_memory();
        let Runner {
            lua,
            state,
            sandbox,
            variables,
        } = &mut self.runner;
        let body = lua.enter(|stack| stack.compile(code(text), c"@user_function"));
        let body = body.map_err(|error| LibraryError::Compile(error.to_string()))?;
        let mut ran = sandbox.begin_loading(lua, &body);
        if state.is_stopped.replace(false) {
            ran = Err(lua::Error::new("ERR FUNCTION LOAD timeout"));
        }
        lua.poll_regularly();
        let mut callbacks = BTreeMap::new();
        let functions = sandbox.end_loading(lua, &mut callbacks);
        library.has_state = variables.can_change(lua, &body, callbacks.values());
        lua.enter(|stack| stack.release(body));
        library.functions = match ran.and(functions) {
            Ok(functions) if functions.is_empty() => return Err(LibraryError::NoFunctions),
            Ok(functions) => functions,
            Err(error) => {
                self.runner.release(callbacks);
                return Err(LibraryError::Register(error.to_string()));
            }
        };
        if self.libraries.len() >= LIBRARIES_MAX {
            // Libraries are loaded again on their next call.
            for (_, callbacks) in std::mem::take(&mut self.libraries).into_values() {
                self.runner.release(callbacks);
            }
        }
        let loaded = (library.digest, callbacks);
        if let Some((_, replaced)) = self.libraries.insert(library.name.clone(), loaded) {
            self.runner.release(replaced);
        }
        Ok(library)
    }
}

impl Runner {
    fn run(
        &mut self,
        entry: Entry<'_>,
        inputs: Inputs<'_>,
        host: &mut dyn Host,
        reply: &mut Reply<'_>,
    ) -> Ended {
        let Self {
            lua,
            state,
            sandbox,
            ..
        } = self;
        let start = reply.written().len();
        state.protocol.set(Protocol::Resp2);
        let ran = call::with_host(host, || sandbox.run(lua, entry, inputs, reply));
        for (level, line) in state.log.take() {
            host.log(level, &line);
        }
        state.log_bytes.set(0);
        if state.is_stopped.replace(false) {
            reply.rewind(start);
            lua.poll_regularly();
            return Ended::Stopped;
        }
        if let Err(error) = ran {
            reply.rewind(start);
            let name = String::from_utf8_lossy(entry.name);
            reply.error_display(format_args!("ERR Error running script {name}, {error}"));
        }
        Ended::Done
    }

    fn release<K>(&mut self, functions: BTreeMap<K, Kept>) {
        let functions = functions.into_values();
        self.lua
            .enter(|stack| functions.for_each(|function| stack.release(function)));
    }
}
