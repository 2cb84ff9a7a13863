//! JSON documents (merge-model.md, rule 22; documents.md).
//!
//! ```text
//! path ─▶ select ─▶ nodes of a document ─┬─▶ render ─▶ reply
//! text ─▶ packed ────────────────────────┴─▶ edit ───▶ changes ─▶ cells of the draft
//! ```
//! A written value stays packed, and only a child that is changed gets a cell of its own. `document.rs` in `merge`
//! names the cells.

mod arithmetic;
mod array;
mod cbor;
mod changes;
pub(crate) mod commands;
mod container;
mod document;
mod earlier;
pub(crate) mod edit;
mod expand;
mod failure;
mod float;
pub(crate) mod follower;
pub(crate) mod likeness;
mod literal;
mod matches;
mod mset;
mod name_filter;
pub(crate) mod packed;
mod path;
mod pattern;
mod position;
mod precision;
pub(crate) mod rdb;
pub(crate) mod reach;
mod read;
pub(crate) mod render;
pub(crate) mod replay;
mod scalar;
mod scan;
mod select;
mod sweep;
mod syntax;
mod taken;
mod text;
pub(crate) mod value;
mod write;
