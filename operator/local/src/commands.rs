//! Entry points of `tandem local` and `tandem status`, which select the code for the kind of the resource.

use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use tandem_operator_core::resource::kinds::{self, PerKind};
use tandem_plan::Kind;

use crate::error::Error;
use crate::manifest::{Manifest, SHARDED_CLUSTER};
use crate::run::{self, Local};
use crate::sharded;
use crate::status::{self, Format};

type Running = LocalBoxFuture<'static, Result<(), Error>>;

/// The commands for one kind.
struct Commands {
    kind: &'static str,
    local: fn(Local, Manifest) -> Running,
    status: fn(PathBuf, Format) -> Running,
}

impl PerKind for Commands {
    fn of<K: Kind>() -> Self {
        Self {
            kind: K::KIND,
            local: |local, manifest| Box::pin(run::run::<K>(local, manifest)),
            status: |root, format| Box::pin(status::run::<K>(root, format)),
        }
    }
}

impl Commands {
    fn all() -> impl Iterator<Item = Self> {
        kinds::all::<Self>().chain([Self {
            kind: SHARDED_CLUSTER,
            local: |local, manifest| Box::pin(sharded::run(local, manifest)),
            status: |root, format| Box::pin(sharded::status(root, format)),
        }])
    }

    fn find(kind: &str) -> Result<Self, Error> {
        let found = Self::all().find(|commands| commands.kind == kind);
        found.ok_or_else(|| Error::UnknownKind(kind.into()))
    }
}

/// Reads a manifest with a resource of any kind.
pub fn read_manifest(path: &Path) -> Result<Manifest, Error> {
    let kinds: Vec<&str> = Commands::all().map(|commands| commands.kind).collect();
    Manifest::read(path, &kinds)
}

/// Runs `tandem local`.
pub async fn run_local(local: Local) -> Result<(), Error> {
    let manifest = match &local.file {
        Some(path) => read_manifest(path)?,
        None => Manifest::example()?,
    };
    (Commands::find(&manifest.kind)?.local)(local, manifest).await
}

/// Runs `tandem status` for the runtime in `directory`, by default the only one in `.tandem`.
pub async fn run_status(directory: Option<PathBuf>, format: Format) -> Result<(), Error> {
    let root = status::root(directory)?;
    (Commands::find(&status::kind_in(&root)?)?.status)(root, format).await
}
