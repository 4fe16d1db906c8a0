//! Collects the samples of one scrape by metric, and encodes them in Prometheus's text format.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt;

pub(crate) type Labels = Vec<(&'static str, String)>;

/// The value of one time series.
#[derive(Debug)]
pub(crate) enum Sample {
    Gauge(f64),
    Counter(f64),
    /// The buckets are upper bounds with their own, not cumulative, counts.
    Histogram {
        sum: f64,
        count: u64,
        buckets: Vec<(f64, u64)>,
    },
}

/// The description and the series of each metric.
#[derive(Debug, Default)]
pub(crate) struct Families(BTreeMap<String, (String, BTreeMap<Labels, Sample>)>);

impl Families {
    /// Records a sample. Prometheus rejects duplicates, so it is added to one with the same labels.
    pub(crate) fn add(&mut self, name: &str, help: &str, labels: Labels, sample: Sample) {
        let family = self.0.entry(name.into()).or_insert_with(|| (help.into(), BTreeMap::new()));
        match (family.1.get_mut(&labels), sample) {
            (Some(Sample::Gauge(sum)), Sample::Gauge(value))
            | (Some(Sample::Counter(sum)), Sample::Counter(value)) => *sum += value,
            (_, sample) => drop(family.1.insert(labels, sample)),
        }
    }

    pub(crate) fn encode(self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self));
        prometheus_text::encode(&mut text, &registry).expect("writing to a String cannot fail");
        text
    }
}

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, (help, series)) in &self.0 {
            let (name, kind) = match series.values().next() {
                // The encoder appends the suffix.
                Some(Sample::Counter(_)) => (name.trim_end_matches("_total"), MetricType::Counter),
                Some(Sample::Histogram { .. }) => (name.as_str(), MetricType::Histogram),
                _ => (name.as_str(), MetricType::Gauge),
            };
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (labels, sample) in series {
                let mut encoder = family.encode_family(labels)?;
                match sample {
                    Sample::Gauge(value) if is_count(*value) => {
                        encoder.encode_gauge(&(*value as u64))
                    }
                    Sample::Counter(value) if is_count(*value) => {
                        encoder.encode_counter::<NoLabelSet, _, f64>(&(*value as u64), None)
                    }
                    Sample::Gauge(value) => encoder.encode_gauge(value),
                    Sample::Counter(value) => {
                        encoder.encode_counter::<NoLabelSet, _, f64>(value, None)
                    }
                    Sample::Histogram { sum, count, buckets } => {
                        encoder.encode_histogram::<NoLabelSet>(*sum, *count, buckets, None)
                    }
                }?;
            }
        }
        Ok(())
    }
}

/// Whether a value is written without a decimal point, as redis_exporter does.
fn is_count(value: f64) -> bool {
    value as u64 as f64 == value
}
