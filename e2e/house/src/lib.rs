//! House rules that neither rustc nor clippy checks. The suite `house` applies them to this workspace and lists the
//! exceptions.
//!
//! ```text
//! source ─▶ module (names, paths and imports of one file) ─▶ layers (import cycles between files and folders)
//! crates    dependencies between the crates of the workspace
//! ```
//!
//! The crate reads files and never writes them.

pub mod crates;
pub mod layers;
pub mod module;
pub mod source;

pub use module::Module;
pub use source::{Source, root};
