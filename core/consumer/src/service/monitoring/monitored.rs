//! The server's view of a consumer, which the application may drop at any time.

use std::fmt;

use crate::consumer::weak::WeakConsumer;
use crate::health::Wording;
use crate::metrics::MetricFamily;
use crate::{Consumer, HealthReport};

pub(super) struct MonitoredConsumer {
    consumer: WeakConsumer,
    /// The value of the metrics' `consumer` label.
    pub(super) number: u64,
    pub(super) group: Option<String>,
    metrics_when_dropped: Vec<MetricFamily>,
}

impl MonitoredConsumer {
    pub(super) fn new(consumer: &Consumer) -> Self {
        Self {
            consumer: consumer.downgrade(),
            number: consumer.shared().series.number,
            group: consumer.settings().group_id().map(str::to_owned),
            metrics_when_dropped: consumer.metrics_when_dropped(),
        }
    }

    pub(super) fn refers_to(&self, consumer: &Consumer) -> bool {
        self.consumer.refers_to(consumer)
    }

    /// Returns `None` once the application has dropped the consumer.
    pub(super) fn get(&self) -> Option<Consumer> {
        self.consumer.upgrade()
    }

    /// The reason never has the message of an application's error.
    pub(super) fn health(&self) -> HealthReport {
        match self.get() {
            Some(consumer) => consumer.health_report(Wording::Public),
            None => HealthReport { live: false, ready: false, reason: Some("the consumer is closed".to_owned()) },
        }
    }

    pub(super) fn metrics(&self) -> Vec<MetricFamily> {
        match self.get() {
            Some(consumer) => consumer.metrics(),
            None => self.metrics_when_dropped.clone(),
        }
    }
}

impl fmt::Display for MonitoredConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "consumer {} of group {group:?}", self.number),
            None => write!(f, "consumer {}", self.number),
        }
    }
}
