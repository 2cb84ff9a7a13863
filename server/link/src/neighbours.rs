//! Decides how an instance keeps track of its *neighbours*: the other instances of its group, and those of the groups
//! that it exchanges writes with. Addresses change and are reused, so neighbours are known by their ids.
//!
//! ```text
//! last address, stable name, hint ─ due ─▶ a call exchanges cards ─ answered ─▶ new address ─ redirects ─▶ link
//! ```

mod attempt;
mod card;
mod links;
mod table;

#[cfg(test)]
mod tests;

pub use card::{Card, Neighbour};
pub use links::LinkView;
pub use table::{Neighbours, Search};
