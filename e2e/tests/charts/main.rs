//! Tests of the charts, the alert rules, the dashboard, the image and the manual's pages on Kubernetes.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "what cannot be read fails the test"
)]

mod database;
mod definitions;
mod files;
mod helm;
mod image;
mod monitoring;
mod pages;
mod promtool;
#[cfg(feature = "cluster")]
mod release;
mod rendering;
mod rules;
mod schema;
