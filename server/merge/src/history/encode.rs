//! The encoding of a history, for manifests and full resyncs.

use super::{History, Last};
use crate::codec::{DecodeError, Reader, put_varint};
use crate::origin::{Origin, Origins, put_dot, take_dot};
use crate::vv::{SharedRows, VersionVector, decode_row, encode_row};

/// Format that stores the shared rows once, and each vector as its differences from them.
const FORMAT: u8 = 2;
/// Older format that stores each vector in full.
const FORMAT_WHOLE: u8 = 1;

/// Limit on the rows that all decoded contexts may allocate: a fixed allowance, plus some per byte of input. A genuine
/// row takes at least three bytes, and a context has one for nearly every older origin. Without the limit, a context
/// that names only the last origin would allocate a row for each of them.
const CONTEXT_ROWS: usize = 1 << 22;
const CONTEXT_ROWS_PER_BYTE: usize = 16;

impl History {
    /// Appends the encoded history, which begins with a format version.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        self.origins.encode(out);
        let shared = self.vv.shared_rows().cloned().unwrap_or_default();
        put_varint(out, shared.len() as u64);
        for row in shared.iter() {
            encode_row(row, out);
        }
        let put = |out: &mut Vec<u8>, vector: &VersionVector| {
            let mut vector = vector.clone();
            vector.share(&shared, Some(&shared), &[]);
            vector.encode_unshared(out);
        };
        put(out, &self.vv);
        put(out, &self.base);
        out.extend_from_slice(&self.seen.to_le_bytes());
        put_varint(out, self.last.len() as u64);
        let put_if_there = |out: &mut Vec<u8>, vector: &Option<VersionVector>| {
            out.push(u8::from(vector.is_some()));
            if let Some(vector) = vector {
                put(out, vector);
            }
        };
        for last in &self.last {
            put_if_there(out, &last.context);
            out.extend_from_slice(&last.stamp.to_le_bytes());
            put_if_there(out, &last.settled);
        }
        put_varint(out, self.ends.len() as u64);
        for (origin, by) in &self.ends {
            origin.encode(out);
            put_dot(out, *by);
        }
        put_varint(out, self.lost.len() as u64);
        for dot in &self.lost {
            put_dot(out, *dot);
        }
    }

    /// Reads an encoded history.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let format = reader.byte("history format")?;
        if format != FORMAT && format != FORMAT_WHOLE {
            return Err(reader.error("history format that is known"));
        }
        let origins = Origins::decode(reader)?;
        let vectors = Vectors {
            origins: origins.len(),
            shared: match format {
                FORMAT => Some(take_shared(reader, origins.len())?),
                _ => None,
            },
        };
        let mut out = Self {
            vv: vectors.take(reader)?,
            base: vectors.take(reader)?,
            seen: reader.fixed64("seen stamp")?,
            origins,
            ..Self::default()
        };
        let (count, lasts) = (vectors.origins, reader.varint("last count")?);
        if lasts > count as u64 {
            return Err(reader.error("last count"));
        }
        let (begun, mut rows) = (reader.rest().len(), 0);
        for _ in 0..lasts {
            let last = Last {
                context: vectors.take_if_there(reader)?,
                stamp: reader.fixed64("last stamp")?,
                settled: vectors.take_if_there(reader)?,
                is_closed: false,
            };
            let contexts = last.context.iter().chain(&last.settled);
            rows += contexts.map(VersionVector::width).sum::<usize>();
            let bytes = begun - reader.rest().len();
            if rows > CONTEXT_ROWS + bytes * CONTEXT_ROWS_PER_BYTE {
                return Err(reader.error("contexts in proportion to their bytes"));
            }
            out.last.push(last);
        }
        for _ in 0..reader.varint("end count")? {
            let origin = Origin::decode(reader)?;
            out.ends.insert(origin, take_dot(reader, count)?);
        }
        for _ in 0..reader.varint("lost count")? {
            out.lost.insert(take_dot(reader, count)?);
        }
        out.close_all();
        out.mark_all_changed();
        Ok(out)
    }
}

/// Decodes the vectors of a history in either format.
struct Vectors {
    /// Length of the table of origins.
    origins: usize,
    /// The shared rows; `None` if each vector is stored in full.
    shared: Option<SharedRows>,
}

impl Vectors {
    fn take(&self, reader: &mut Reader<'_>) -> Result<VersionVector, DecodeError> {
        match &self.shared {
            Some(shared) => VersionVector::decode_unshared(reader, shared, self.origins),
            None => VersionVector::decode(reader, self.origins),
        }
    }

    fn take_if_there(&self, reader: &mut Reader<'_>) -> Result<Option<VersionVector>, DecodeError> {
        match reader.byte("vector flag")? {
            0 => Ok(None),
            1 => self.take(reader).map(Some),
            _ => Err(reader.error("vector flag")),
        }
    }
}

fn take_shared(reader: &mut Reader<'_>, origins: usize) -> Result<SharedRows, DecodeError> {
    let count = reader.varint("shared row count")?;
    if count > origins as u64 {
        return Err(reader.error("shared row count"));
    }
    (0..count).map(|_| decode_row(reader)).collect()
}
