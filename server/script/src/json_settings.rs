//! Settings of `cjson`. Changes last until the script ends.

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
        }
    }
}
