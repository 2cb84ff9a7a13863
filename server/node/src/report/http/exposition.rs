//! Metrics whose values are read when Prometheus requests them.

use crate::stats::Latencies;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, MetricEncoder,
    NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use std::fmt::Result;
use std::sync::atomic::{AtomicU64, Ordering};

/// Writer for the response to one request.
#[derive(Debug)]
pub(super) struct Page<'e>(pub(super) DescriptorEncoder<'e>);

impl Page<'_> {
    /// Writes the samples of a metric.
    fn write(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        samples: &dyn Fn(&mut MetricEncoder<'_>) -> Result,
    ) -> Result {
        samples(&mut self.0.encode_descriptor(name, help, None, kind)?)
    }

    pub(super) fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeGaugeValue + Copy,
    ) -> Result {
        self.write(name, help, MetricType::Gauge, &|metric| {
            metric.encode_gauge(&value)
        })
    }

    /// Writes a gauge that has no sample without a value.
    pub(super) fn optional_gauge(&mut self, name: &str, help: &str, value: Option<u64>) -> Result {
        self.write(name, help, MetricType::Gauge, &|metric| {
            value.map_or(Ok(()), |value| metric.encode_gauge(&value))
        })
    }

    /// Writes a gauge with one sample per set of labels.
    pub(super) fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> Result {
        let samples: Vec<_> = samples.into_iter().collect();
        self.write(name, help, MetricType::Gauge, &|metric| {
            samples
                .iter()
                .try_for_each(|(labels, value)| metric.encode_family(labels)?.encode_gauge(value))
        })
    }

    /// Writes a counter. The format adds `_total` to its name.
    pub(super) fn counter(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeCounterValue + Copy,
    ) -> Result {
        self.write(name, help, MetricType::Counter, &|metric| {
            metric.encode_counter::<NoLabelSet, _, u64>(&value, None)
        })
    }

    /// Writes a counter with one sample per set of labels.
    pub(super) fn counters<L: EncodeLabelSet, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> Result {
        let samples: Vec<_> = samples.into_iter().collect();
        self.write(name, help, MetricType::Counter, &|metric| {
            samples.iter().try_for_each(|(labels, value)| {
                metric
                    .encode_family(labels)?
                    .encode_counter::<NoLabelSet, _, u64>(value, None)
            })
        })
    }

    /// Writes one histogram per set of labels.
    pub(super) fn histograms<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, Latencies)>,
    ) -> Result {
        let samples: Vec<_> = samples.into_iter().collect();
        self.write(name, help, MetricType::Histogram, &|metric| {
            samples.iter().try_for_each(|(labels, latencies)| {
                encode_histogram(&mut metric.encode_family(labels)?, latencies)
            })
        })
    }

    /// Writes a histogram without labels.
    pub(super) fn histogram(&mut self, name: &str, help: &str, latencies: &Latencies) -> Result {
        self.write(name, help, MetricType::Histogram, &|metric| {
            encode_histogram(metric, latencies)
        })
    }
}

fn encode_histogram(metric: &mut MetricEncoder<'_>, latencies: &Latencies) -> Result {
    let count = latencies.buckets.iter().map(|(_, count)| count).sum();
    metric.encode_histogram::<NoLabelSet>(latencies.sum, count, &latencies.buckets, None)
}

pub(super) fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

pub(super) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}
