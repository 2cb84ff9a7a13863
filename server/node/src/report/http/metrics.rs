//! The metrics. Names, units and labels are stable. A test compares them with the manual.

use super::exposition::Page;
use super::subject::Subject;
use super::{archive, clients, duplication, instance, replication, storage};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;
use std::fmt::Result;
use std::sync::Arc;

/// Formats all metrics.
pub(super) fn render(subject: &Arc<Subject>) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Arc::clone(subject)));
    let mut page = String::new();
    // Writing to a String cannot fail.
    let _ = text::encode(&mut page, &registry);
    page
}

impl Collector for Subject {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result {
        let mut page = Page(encoder);
        page.gauges(
            "tandem_build_info",
            "Version of the server; always 1.",
            [([("version", env!("CARGO_PKG_VERSION"))], 1_u32)],
        )?;
        page.gauge(
            "tandem_uptime_seconds",
            "Time since the process started.",
            self.started.elapsed().as_secs_f64(),
        )?;
        let server = self.server();
        page.gauge(
            "tandem_recovering",
            "Whether the server is recovering its log. Most other metrics are missing until then.",
            u32::from(server.is_none()),
        )?;
        let Some(server) = server else { return Ok(()) };
        instance::write(&server, &mut page)?;
        clients::write(&server, &mut page)?;
        storage::write(&server, &mut page)?;
        archive::write(&server, &mut page)?;
        duplication::write(&server, &mut page)?;
        replication::write(&server, &mut page)
    }
}
