//! Copies the objects of a database, and writes the copies to an RDB file.

use super::snapshot::{copy, copy_bytes};
use super::source::LIBRARIES_KEY;
use std::collections::BTreeMap;
use tandem_execute::{KeyState, RdbWriter};
use tandem_instance::Instance;
use tandem_instance::clock::ClockReading;
use tandem_merge::Object;
use tandem_proto::StoredDatabase;
use tandem_store::{Database, Numbering, SYSTEM, StoreError, read_copies};

/// Size of the objects that one step of a scan copies.
pub(super) const STEP_BYTES: usize = 1 << 20;

/// Copies of objects, each with its stored database.
pub(crate) type Copies = Vec<(StoredDatabase, Object)>;

/// Runs one step of a scan. Also returns the next cursor, which is 0 at the end.
pub(crate) fn copy_objects(database: &Database, cursor: u64) -> Result<(Copies, u64), StoreError> {
    let (mut objects, mut bytes) = (Vec::new(), 0);
    let next = database.scan(cursor, 1, &|| true, |object, _| {
        bytes += copy_bytes(object);
        objects.push((database.number, copy(object)));
        bytes >= STEP_BYTES
    })?;
    Ok((objects, next))
}

/// Writes the keys and the libraries of functions among `objects`, as they were at `time`.
pub(crate) fn write_objects(
    instance: &Instance,
    objects: &Copies,
    numbering: &Numbering,
    time: ClockReading,
    file: &mut RdbWriter<'_>,
) -> Result<(), StoreError> {
    let mut tables = BTreeMap::new();
    read_copies(|| {
        for (number, object) in objects {
            let origins = tables.entry(*number).or_insert_with(|| {
                let database = instance.store.get(*number);
                let origins = database.map(|it| it.commit().history.origins.clone());
                origins.unwrap_or_default()
            });
            let state = KeyState {
                key: object.key(),
                object: Some(object),
                origins,
                now: time.now,
                wall_ms: time.wall_ms,
            };
            if *number != SYSTEM {
                file.key(numbering.number_of(*number), &state);
            } else if state.key == LIBRARIES_KEY {
                file.libraries(&state);
            }
        }
    })
}
