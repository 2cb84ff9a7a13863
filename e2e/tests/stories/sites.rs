//! A site is lost or cut off, the others go on, and it returns.
//!
//! ```text
//! expiry      keys that one site has renewed, and another takes for expired
//! returning   what a site serves before it is current
//! lag         how far a site is behind, and the limit on that
//! ```

mod expiry;
mod lag;
mod returning;
