//! Gauges computed at scrape time.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

/// A gauge family. Its labels share one buffer, because a large fleet has 100,000 of them.
#[derive(Debug, Default)]
struct Gauges {
    help: &'static str,
    /// The distinct lists of label keys. Most families have one.
    keys: Vec<Vec<&'static str>>,
    /// Each series' index in `keys`, and its value.
    values: Vec<(usize, f64)>,
    /// The length of each label's value in `text`.
    lengths: Vec<usize>,
    text: String,
}

/// Collects the gauges of one scrape.
#[derive(Debug)]
pub struct Sink<'a> {
    prefix: &'a str,
    families: BTreeMap<&'static str, Gauges>,
}

impl Sink<'_> {
    /// Records a gauge under the prefix. The first `help` for a name is used.
    ///
    /// Labels may be object names, because series disappear with their objects. The caller must
    /// bound the cardinality.
    pub fn gauge(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
        value: f64,
    ) {
        let gauges = self.families.entry(name).or_insert(Gauges {
            help,
            ..Gauges::default()
        });
        let keys = || labels.iter().map(|(key, _)| key);
        let known = gauges.keys.iter().position(|known| keys().eq(known));
        let index = known.unwrap_or_else(|| {
            gauges.keys.push(keys().copied().collect());
            gauges.keys.len() - 1
        });
        for (_, value) in labels {
            gauges.lengths.push(value.len());
            gauges.text.push_str(value);
        }
        gauges.values.push((index, value));
    }

    fn encode(self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        for (name, gauges) in self.families {
            let (name, help) = (format!("{}_{name}", self.prefix), gauges.help);
            let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
            let mut all = gauges.lengths.iter().scan(0, |end, length| {
                *end += length;
                Some(&gauges.text[*end - length..*end])
            });
            for (index, value) in gauges.values {
                let labels: Vec<_> = gauges.keys[index].iter().copied().zip(&mut all).collect();
                ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

/// A collector that runs a callback on each scrape.
pub(super) struct Hook {
    prefix: &'static str,
    read: Box<dyn Fn(&mut Sink<'_>) + Send + Sync>,
}

impl Hook {
    pub(super) fn new(
        prefix: &'static str,
        read: impl Fn(&mut Sink<'_>) + Send + Sync + 'static,
    ) -> Self {
        Self {
            prefix,
            read: Box::new(read),
        }
    }
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hook")
    }
}

impl Collector for Hook {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut sink = Sink {
            prefix: self.prefix,
            families: BTreeMap::new(),
        };
        (self.read)(&mut sink);
        sink.encode(&mut encoder)
    }
}
