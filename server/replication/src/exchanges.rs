//! Both sides of the exchanges on a link other than records.

pub mod audit;
pub(crate) mod level;
pub mod overruled;
pub mod publish;
pub(crate) mod questions;
