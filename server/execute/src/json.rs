//! JSON documents (merge-model.md, rule 22).
//!
//! ```text
//! path ─▶ select ─▶ nodes of a document ─┬─▶ render ─▶ reply
//!                                        └─▶ edit ───▶ elements of the draft
//! ```
//! Each value is an element of its own, so a command reads and writes only the values that it names. `layout.rs` shows
//! how they are named.

mod array;
mod cbor;
pub(crate) mod commands;
mod document;
pub(crate) mod edit;
mod failure;
pub(crate) mod follower;
mod layout;
mod literal;
mod matches;
mod path;
mod pattern;
mod position;
mod precision;
pub(crate) mod rdb;
mod read;
pub(crate) mod render;
pub(crate) mod replay;
mod scalar;
mod select;
pub(crate) mod value;
mod write;
