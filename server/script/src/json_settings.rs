//! Settings of `cjson`. Changes last until the script ends, or as long as the state of a library.

use std::ffi::CStr;

/// Name of the metatable that marks a decoded array.
pub(crate) const ARRAY_METATABLE: &CStr = c"cjson.array";

/// Upper bound of both depth settings, so that the stack cannot overflow.
pub(crate) const DEPTH_MAX: i64 = 1000;

/// Handling of numbers that JSON cannot represent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InvalidNumbers {
    Refuse,
    Write,
    Null,
}

#[derive(Debug, Clone, Copy)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "scripts switch each one separately"
)]
pub(crate) struct JsonSettings {
    /// Whether excessively sparse arrays are encoded as objects instead of being rejected.
    pub(crate) converts_sparse: bool,
    /// Ratio of highest index to elements above which an array is excessively sparse. 0 disables the check.
    pub(crate) sparse_ratio: i64,
    /// Highest index up to which an array never counts as excessively sparse.
    pub(crate) sparse_safe: i64,
    pub(crate) encode_depth_max: i64,
    pub(crate) decode_depth_max: i64,
    pub(crate) encode_invalid: InvalidNumbers,
    pub(crate) decodes_invalid: bool,
    /// Significant digits of numbers.
    pub(crate) precision: i64,
    /// Value of `encode_keep_buffer`, which has no effect.
    pub(crate) keeps_buffer: bool,
    /// Whether decoded arrays get [`ARRAY_METATABLE`], so that they are encoded as arrays even when they are empty.
    pub(crate) marks_arrays: bool,
}

impl JsonSettings {
    /// Returns the form in which a module of `cjson.new` keeps its settings.
    pub(crate) fn to_words(self) -> [[u8; 8]; 10] {
        let numbers: [i64; 10] = [
            self.converts_sparse.into(),
            self.sparse_ratio,
            self.sparse_safe,
            self.encode_depth_max,
            self.decode_depth_max,
            self.encode_invalid as i64,
            self.decodes_invalid.into(),
            self.precision,
            self.keeps_buffer.into(),
            self.marks_arrays.into(),
        ];
        numbers.map(i64::to_ne_bytes)
    }

    /// Reverses [`Self::to_words`]. Returns `None` if words are missing.
    pub(crate) fn from_words(words: &[[u8; 8]]) -> Option<Self> {
        let mut numbers = words.iter().copied().map(i64::from_ne_bytes);
        Some(Self {
            converts_sparse: numbers.next()? != 0,
            sparse_ratio: numbers.next()?,
            sparse_safe: numbers.next()?,
            encode_depth_max: numbers.next()?,
            decode_depth_max: numbers.next()?,
            encode_invalid: match numbers.next()? {
                0 => InvalidNumbers::Refuse,
                1 => InvalidNumbers::Write,
                _ => InvalidNumbers::Null,
            },
            decodes_invalid: numbers.next()? != 0,
            precision: numbers.next()?,
            keeps_buffer: numbers.next()? != 0,
            marks_arrays: numbers.next()? != 0,
        })
    }
}

impl Default for JsonSettings {
    fn default() -> Self {
        Self {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            encode_invalid: InvalidNumbers::Refuse,
            decodes_invalid: true,
            precision: 14,
            keeps_buffer: true,
            marks_arrays: false,
        }
    }
}
