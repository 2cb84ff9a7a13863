//! Elections while `tandem local` is frozen, and with it the operator and every Service.

mod backup;
mod duplication;
mod hub;
mod masters;
mod quorum;
mod sharded;
