//! The subcommands.

pub(crate) mod backup;
pub(crate) mod compare;
pub(crate) mod conflicts;
pub(crate) mod digest;
pub(crate) mod dups;
pub(crate) mod explain;
pub(crate) mod invite;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub(crate) mod page;
pub(crate) mod rebuild;
pub(crate) mod report;
pub(crate) mod request;
pub(crate) mod sharded;
pub(crate) mod status;
pub(crate) mod volume;
