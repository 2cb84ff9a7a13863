//! The charts, the alert rules, the dashboard and the pages that describe what is on Kubernetes hold what
//! they say.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "what cannot be read fails the test"
)]

mod definitions;
mod files;
mod helm;
mod monitoring;
mod pages;
mod promtool;
mod release;
mod rendering;
mod rules;
