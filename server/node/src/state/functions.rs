//! Function libraries. They are stored as a hash in the system database, so that they are replicated, merged and
//! recovered like data.
//!
//! ```text
//! FUNCTION LOAD ─▶ library name → text, in database 256 ◀─ records of other instances
//!                              │ a watch signals the change
//!                              ▼
//!                  functions by name, for FCALL
//! ```

use super::interpreter::Interpreter;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_lock::{Mutex, RwLock, order};
use tandem_merge::{Kind, Stamp};
use tandem_script::{Function, Library};
use tandem_store::{Locked, SYSTEM, Store, StoreError};

/// Key of the hash in the system database.
pub const KEY: &[u8] = crate::feed::source::LIBRARIES_KEY;

/// Returns the code of each stored library by its name. [`KEY`] must be locked.
pub(crate) fn stored(locked: &Locked<'_>) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreError> {
    locked.read(|view| {
        let draft = view.draft();
        let codes = draft.elements(KEY, Kind::Hash);
        codes
            .map(|(name, code)| (name.to_vec(), code.into_owned()))
            .collect()
    })
}

/// Whether the calls of a library restart for more locks although they have their whole database.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restarts {
    /// There has been no such call.
    #[default]
    Unknown,
    /// None has restarted so far.
    Unseen,
    /// One has flushed, or used another database.
    Seen,
}

/// The part of a library with state that its calls use one at a time.
#[derive(Debug, Default)]
pub struct LibraryState {
    /// Created by the first call. Libraries without state run in the interpreter of each thread.
    pub interpreter: Option<Interpreter>,
    pub restarts: Restarts,
}

/// A library that is loaded.
#[derive(Debug)]
pub struct KnownLibrary {
    pub library: Library,
    /// Whether one of its functions has accessed undeclared keys. If so, calls lock the whole database up front.
    pub uses_undeclared_keys: AtomicBool,
    /// Whether its state is too large to be saved before each call. If so, calls lock the whole database too.
    pub has_large_state: AtomicBool,
    pub state: Mutex<LibraryState, order::Library>,
}

/// A snapshot of all libraries.
#[derive(Debug, Default, Clone)]
pub struct Libraries {
    /// Libraries by name.
    pub all: BTreeMap<String, Arc<KnownLibrary>>,
    /// Names of libraries by the lower-case names of their functions.
    functions: BTreeMap<String, String>,
}

impl Libraries {
    /// Finds a function.
    pub fn find(&self, name: &[u8]) -> Option<(Arc<KnownLibrary>, Function)> {
        let library = self
            .functions
            .get(&str::from_utf8(name).ok()?.to_ascii_lowercase())?;
        let known = self.all.get(library)?;
        let mut functions = known.library.functions.iter();
        let function =
            functions.find(|function| function.name.as_bytes().eq_ignore_ascii_case(name))?;
        Some((Arc::clone(known), function.clone()))
    }

    /// Returns the number of functions in all libraries.
    pub fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// Returns the size that counts towards their limit.
    pub fn bytes(&self) -> usize {
        /// Memory of a library or a function besides its code.
        const ENTRY_BYTES: usize = 256;
        let code: usize = self.all.values().map(|it| it.library.code.len()).sum();
        code + ENTRY_BYTES * (self.all.len() + self.functions.len())
    }

    /// Returns a function of `library` whose name another library already uses.
    pub fn taken<'l>(&self, library: &'l Library) -> Option<&'l str> {
        let mut names = library.functions.iter().map(|one| one.name.as_str());
        names.find(|name| {
            let owner = self.functions.get(&name.to_ascii_lowercase());
            owner.is_some_and(|owner| *owner != library.name)
        })
    }

    /// Adds a newly loaded library, replacing one with the same name.
    pub fn add_new(&mut self, library: Library) {
        self.functions.retain(|_, owner| *owner != library.name);
        self.add(Arc::new(KnownLibrary {
            library,
            uses_undeclared_keys: AtomicBool::new(false),
            has_large_state: AtomicBool::new(false),
            state: Mutex::default(),
        }));
    }

    /// Adds a library. If two libraries define the same function, the one whose name sorts first wins. This can happen
    /// when two masters load them concurrently.
    fn add(&mut self, known: Arc<KnownLibrary>) {
        let name = &known.library.name;
        for function in &known.library.functions {
            let owner = self.functions.entry(function.name.to_ascii_lowercase());
            let owner = owner.or_insert_with(|| name.clone());
            if owner != name {
                tracing::warn!(
                    function = function.name,
                    library = name,
                    other = owner,
                    "two libraries have the same function: that of the first library is called"
                );
            }
        }
        self.all.insert(name.clone(), known);
    }
}

#[derive(Debug, Default)]
struct LibraryCache {
    /// Set when the hash changes; `None` before it is first read.
    is_changed: Option<Arc<AtomicBool>>,
    libraries: Arc<Libraries>,
}

/// The libraries of a server.
#[derive(Debug, Default)]
pub struct Functions(RwLock<LibraryCache>);

impl Functions {
    /// Returns the cached libraries, which may be outdated.
    pub fn known(&self) -> Arc<Libraries> {
        Arc::clone(&self.0.read().libraries)
    }

    /// Discards the state of libraries that were just stored, even if their code is the same as before. [`KEY`] must
    /// be locked.
    pub fn renew(&self, loaded: &[Library]) {
        let mut cache = self.0.write();
        let libraries = Arc::make_mut(&mut cache.libraries);
        for library in loaded {
            libraries.add_new(library.clone());
        }
    }

    /// Returns the current libraries, reloading them if the hash has changed.
    pub fn present(
        &self,
        store: &Store,
        interpreter: &mut Interpreter,
        now: Stamp,
    ) -> Result<Arc<Libraries>, StoreError> {
        let Some(database) = store.get(SYSTEM) else {
            return Ok(Arc::default());
        };
        {
            let state = self.0.read();
            let is_changed = state.is_changed.as_ref();
            if is_changed.is_some_and(|is_changed| !is_changed.load(Ordering::Relaxed)) {
                return Ok(Arc::clone(&state.libraries));
            }
        }
        self.read(&mut database.lock_one(KEY, now)?, interpreter)
    }

    /// Returns the current libraries, for a caller that has locked [`KEY`].
    pub fn read(
        &self,
        locked: &mut Locked<'_>,
        interpreter: &mut Interpreter,
    ) -> Result<Arc<Libraries>, StoreError> {
        let is_changed = locked.watch(KEY);
        let before = self.known();
        let mut libraries = Libraries::default();
        for (name, code) in stored(locked)? {
            let name = String::from_utf8_lossy(&name);
            let known = before.all.get(&*name);
            if let Some(known) = known.filter(|known| known.library.code == code) {
                libraries.add(Arc::clone(known));
                continue;
            }
            match interpreter.machine.load(&code) {
                Ok(library) => libraries.add_new(library),
                // The library loaded successfully on the instance that wrote it.
                Err(error) => tracing::error!(
                    library = &*name,
                    error = &error as &dyn std::error::Error,
                    "a library of functions cannot be loaded"
                ),
            }
        }
        let libraries = Arc::new(libraries);
        *self.0.write() = LibraryCache {
            is_changed: Some(is_changed),
            libraries: Arc::clone(&libraries),
        };
        Ok(libraries)
    }
}
