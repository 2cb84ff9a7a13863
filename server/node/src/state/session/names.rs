//! The memory of the names that a client has left in the server, and its limit.

use tandem_instance::base::memory::name_bytes_max;
use tandem_proto::Refusal;

/// Memory of the entries for one name, besides its bytes.
const ENTRY_BYTES: usize = 256;
/// Size up to which the limit need not be looked up.
const FREE_BYTES: usize = 1 << 20;

/// Sizes in bytes. They count towards `maxmemory-clients`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NameBytes {
    /// Meaningless while no key is watched.
    pub(crate) watched: usize,
    /// The keys for which the current command waits.
    pub(crate) awaited: usize,
    /// Meaningless while tracking is off.
    pub(crate) prefixes: usize,
}

/// Returns the size of names that are kept in this many `copies`.
pub(crate) fn size_of_names<'n>(names: impl IntoIterator<Item = &'n [u8]>, copies: usize) -> usize {
    let sizes = names
        .into_iter()
        .map(|name| copies * name.len() + ENTRY_BYTES);
    sizes.sum()
}

/// Fails if one kind of names is too large. `what` names that kind.
#[inline]
pub(crate) fn check_names(bytes: usize, what: &str, remedy: &str) -> Result<(), Refusal> {
    if bytes <= FREE_BYTES || bytes <= name_bytes_max() {
        return Ok(());
    }
    Err(Refusal::err(format_args!(
        "the {what} of one client can take at most {} bytes of memory; {remedy}",
        name_bytes_max()
    )))
}
