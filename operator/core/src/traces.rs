//! OpenTelemetry traces of the reconciles that change something, with a span for each claim and step.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use opentelemetry::trace::{Status, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, KeyValue, global};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use reqwest::Certificate;
use tandem_plan::fleet::FleetPlan;

use crate::error::chain;

const SERVICE: &str = "tandem-operator";

/// Exports spans from a background thread, and flushes them when it is dropped.
#[derive(Debug)]
pub struct Exporter(SdkTracerProvider);

impl Exporter {
    /// Starts an exporter if the standard variables name a collector. Must be called outside an async runtime.
    pub fn from_environment() -> anyhow::Result<Option<Self>> {
        if setting("ENDPOINT").is_none() {
            return Ok(None);
        }
        ensure!(
            setting("PROTOCOL").is_none_or(|protocol| protocol == "http/protobuf"),
            "OTEL_EXPORTER_OTLP_PROTOCOL must be http/protobuf; use the HTTP port of the collector, usually 4318"
        );
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(client()?);
        let service = std::env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| SERVICE.into());
        let provider = SdkTracerProvider::builder()
            .with_resource(Resource::builder().with_service_name(service).build())
            .with_batch_exporter(
                exporter
                    .build()
                    .context("failed to set up the export of traces")?,
            )
            .build();
        global::set_tracer_provider(provider.clone());
        Ok(Some(Self(provider)))
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown() {
            tracing::warn!(%error, "failed to export the last spans");
        }
    }
}

fn setting(name: &str) -> Option<String> {
    let read = |signal| std::env::var(format!("OTEL_EXPORTER_OTLP_{signal}{name}")).ok();
    ["TRACES_", ""]
        .into_iter()
        .filter_map(read)
        .find(|value| !value.is_empty())
}

/// The default client of the exporter needs the certificates of the system, and the image has none.
fn client() -> anyhow::Result<reqwest::blocking::Client> {
    let roots = if let Some(path) = setting("CERTIFICATE") {
        let pem = std::fs::read(&path).with_context(|| format!("failed to read `{path}`"))?;
        Certificate::from_pem_bundle(&pem)
    } else {
        let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
        public.map(|root| Certificate::from_der(root)).collect()
    };
    let timeout_ms = setting("TIMEOUT").map_or(Ok(10_000), |text| text.parse());
    let timeout_ms =
        timeout_ms.context("OTEL_EXPORTER_OTLP_TIMEOUT must be a number of milliseconds")?;
    let builder = reqwest::blocking::Client::builder().timeout(Duration::from_millis(timeout_ms));
    Ok(builder.tls_certs_only(roots?).build()?)
}

/// A running span, or none if the reconcile is not traced.
#[derive(Debug)]
pub struct Span(Context);

impl Span {
    /// Begins the trace of a reconcile that started at `began_ms`, unless its plan changes nothing.
    pub fn reconcile(resource: &str, began_ms: u64, plan: &FleetPlan) -> Self {
        if plan.is_idle() {
            return Self(Context::new());
        }
        let tracer = global::tracer(SERVICE);
        let span = tracer
            .span_builder("reconcile")
            .with_start_time(UNIX_EPOCH + Duration::from_millis(began_ms))
            .with_attributes([KeyValue::new("tandem.resource", resource.to_owned())]);
        let context = Context::new().with_span(span.start(&tracer));
        for event in &plan.events {
            let message = KeyValue::new("message", event.message.clone());
            context
                .span()
                .add_event(event.reason.to_string(), vec![message]);
        }
        Self(context)
    }

    #[must_use]
    pub fn child(&self, name: &'static str, subject: String) -> Self {
        let tracer = global::tracer(SERVICE);
        let span = tracer
            .span_builder(name)
            .with_attributes([KeyValue::new("tandem.subject", subject)]);
        Self(self.0.with_span(span.start_with_context(&tracer, &self.0)))
    }

    pub fn end<T>(self, outcome: &Result<T, impl std::error::Error + 'static>) {
        if let Err(error) = outcome {
            self.0.span().set_status(Status::error(chain(error)));
        }
        self.0.span().end();
    }
}
