//! Tests of the charts, the alert rules, the dashboard and the manual's pages on Kubernetes.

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
