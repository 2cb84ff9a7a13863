//! The merge model of docs/internals/merge-model.md: dots, version vectors, cells, records, and how they merge. The
//! crate is pure: it has no runtime, clock or files, and takes time and randomness as arguments.
//!
//! Each layer uses only those below it:
//!
//! ```text
//! draft                      turns commands into the effects of a record
//! overruled                  finds the writes that lose a merge
//! cursor                     converts between scan cursors and hashes
//! history                    decides whether a record is skipped, applied or refused
//! object                     applies effects to one key, and merges two states of it
//! collection                 the paged B+ tree that holds the elements of a key
//! cell                       the concurrent writes and contributions of one element
//! record, effect, position   the formats of writes
//! generation, hidden         the lives of a key, and the content that has expired or lost
//! context, vv, origin, stamp causality and time
//! ```

mod cell;
pub mod codec;
mod collection;
mod concurrency;
pub mod context;
mod cursor;
mod deadline;
pub mod document;
pub mod draft;
pub mod effect;
mod end;
mod generation;
mod hidden;
pub mod history;
pub mod hyperloglog;
mod kind;
pub mod object;
pub mod origin;
pub mod overruled;
pub mod patch;
mod position;
pub mod record;
mod rivals;
mod roster;
pub mod rules;
pub mod stamp;
pub mod steady;
pub mod vv;

pub use cell::counter::{json_number, split_json};
pub use codec::DecodeError;
pub use concurrency::Concurrency;
pub use context::Context;
pub use cursor::Cursors;
pub use deadline::Deadline;
pub use draft::{AddError, Author, Authors, Draft, Elements, Lapse, Objects, direct};
pub use effect::{CellId, Effect, EffectReader, EffectWriter, Kind, Number, Watermark, Watermarks};
pub use end::End;
pub use hidden::Hidden;
pub use history::{Admission, History, Last, Refused};
pub use object::{
    Bounds, MissingPages, NewPage, Object, Observed, PageCheck, PageId, Pages, PartEnd, Sought,
    Subtree, Summary, Wanted, indexes, is_leaf, is_paged, is_unordered,
    leaf_bytes_loaded_by_thread, merge_objects, name_hash, score,
};
pub use origin::{Dot, ORIGINS_MAX, Origin, OriginIndex, OriginSet, Origins};
pub use patch::Patch;
pub use position::{Side, TooDeep, located};
pub use record::RecordHeader;
pub use rivals::Rivals;
pub use stamp::{Clock, NEVER, Stamp};
pub use vv::{Row, SparseVector, VersionVector};
