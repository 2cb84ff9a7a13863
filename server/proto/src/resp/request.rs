//! The input and output of the request parsers: limits, arguments and the result.

/// Limits for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Longest argument in bytes, inclusive (`proto-max-bulk-len`).
    pub bulk_bytes_max: usize,
    /// Maximum number of arguments, inclusive.
    pub args_max: usize,
    /// Longest inline command in bytes, without its end of line, inclusive.
    pub inline_bytes_max: usize,
    /// Whether the client is unauthenticated. This selects the error messages.
    pub unauthenticated: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: 512 << 20,
            args_max: 1 << 20,
            inline_bytes_max: 64 << 10,
            unauthenticated: false,
        }
    }
}

impl Limits {
    /// Returns the limits for an unauthenticated client: 10 arguments of 16 KiB, as in Redis.
    #[must_use]
    pub const fn unauthenticated() -> Self {
        Self {
            bulk_bytes_max: 16 << 10,
            args_max: 10,
            inline_bytes_max: 16 << 10,
            unauthenticated: true,
        }
    }
}

/// Result of [`parse_command`](super::parse_command).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parsed {
    /// The buffer does not contain the whole request.
    Incomplete {
        /// Lower bound for the size of the request; parsing fewer bytes again is pointless. 0 if unknown.
        need: usize,
    },
    /// A request was parsed into the arguments. They are empty for an empty line or array, which is to be ignored.
    Complete {
        /// Size of the request in bytes.
        consumed: usize,
    },
}

/// The arguments of one request, as ranges of the input buffer. It is reused between requests to avoid allocations.
#[derive(Debug, Clone, Default)]
pub struct Args {
    /// (start, length) of each argument, in the buffer or in `side`.
    pub(super) ranges: Vec<(u32, u32)>,
    /// Arguments of an inline command, unquoted.
    pub(super) side: Vec<u8>,
    /// Whether the ranges refer to `side`.
    pub(super) is_inline: bool,
}

impl Args {
    /// Creates an empty list.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            ranges: Vec::new(),
            side: Vec::new(),
            is_inline: false,
        }
    }

    /// Number of arguments, the command's name included.
    #[inline]
    pub fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Whether the request was an empty line or array.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns argument `index`; 0 is the command's name. `buf` is the buffer that was parsed.
    ///
    /// # Panics
    /// If there is no such argument, or `buf` is another, shorter buffer.
    #[inline]
    pub fn get<'a>(&'a self, buf: &'a [u8], index: usize) -> &'a [u8] {
        self.view(buf).get(index)
    }

    /// Binds the ranges to the buffer that was parsed.
    #[inline]
    pub fn view<'a>(&'a self, buf: &'a [u8]) -> ArgsView<'a> {
        ArgsView {
            bytes: if self.is_inline { &self.side } else { buf },
            ranges: &self.ranges,
        }
    }

    /// Removes the arguments, but keeps the allocated memory.
    #[inline]
    pub fn clear(&mut self) {
        self.ranges.clear();
        self.side.clear();
        self.is_inline = false;
    }

    /// Shrinks the capacity to `args_max` arguments and `side_bytes_max` bytes, after an unusually large request.
    pub fn shrink(&mut self, args_max: usize, side_bytes_max: usize) {
        self.ranges.shrink_to(args_max);
        self.side.shrink_to(side_bytes_max);
    }
}

/// The arguments of one request, together with the buffer that contains them.
#[derive(Debug, Clone, Copy)]
pub struct ArgsView<'a> {
    bytes: &'a [u8],
    ranges: &'a [(u32, u32)],
}

impl<'a> ArgsView<'a> {
    /// Number of arguments, the command's name included.
    #[inline]
    pub fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Whether there is no argument.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns argument `index`; 0 is the command's name.
    ///
    /// # Panics
    /// If there is no such argument.
    #[inline]
    pub fn get(&self, index: usize) -> &'a [u8] {
        let (start, length) = self.ranges[index];
        &self.bytes[start as usize..start as usize + length as usize]
    }

    /// Returns all arguments in order.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let bytes = self.bytes;
        self.ranges
            .iter()
            .map(move |&(start, length)| &bytes[start as usize..start as usize + length as usize])
    }
}

/// Whether a command name indicates HTTP, which makes Redis close the connection (`securityWarningCommand`).
#[inline]
pub(super) fn is_http_name(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}
