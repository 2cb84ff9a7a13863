//! Notification of all changes that clients can see, for client-side caching.

/// Receives the changes of a database, whichever instance made them. The affected stripes are locked
/// during a call, so a read that begins after the call sees the change.
pub trait Listener: std::fmt::Debug + Send + Sync {
    /// A key is written or removed, or has expired. One change can cause several calls.
    fn changed(&self, hash: u64, key: &[u8]);

    /// Any key may have changed, because of a flush or a full resync.
    fn replaced(&self);
}
