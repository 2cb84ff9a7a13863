//! What a link carries beside records, for both of its sides.

pub mod audit;
mod earlier;
pub mod overruled;
pub mod publish;
pub(crate) mod questions;
