//! The items of `lsm-tree` that its documentation hides. They may change in any release, so the crate is pinned, and
//! only this module names their paths.

pub(crate) use lsm_tree::checksum::ChecksummedWriter;
pub(crate) use lsm_tree::config::BloomConstructionPolicy;
pub(crate) use lsm_tree::file::TABLES_FOLDER;
pub(crate) use lsm_tree::table::block::BlockType;
pub(crate) use lsm_tree::table::block::decoder::ParsedItem;
pub(crate) use lsm_tree::table::filter::standard_bloom::{Builder, StandardBloomFilterReader};
pub(crate) use lsm_tree::table::writer::Writer;
pub(crate) use lsm_tree::table::{Block, BlockHandle, DataBlock, IndexBlock, KeyedBlockHandle};
