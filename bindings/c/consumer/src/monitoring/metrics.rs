//! `cursus_metrics_t`.

use std::ffi::CString;

use cursus_c_pointers::{Array, Count, Out, Required as _, Text, text};
use cursus_consumer::metrics::exposition;

use crate::consumer::cursus_consumer_t;
use crate::values::errors::{cursus_error_t, ffi_result};

/// A snapshot of the metrics of one or more consumers. The caller must free it.
pub struct cursus_metrics_t {
    text: CString,
}

/// Take a snapshot of the metrics of `count` consumers. Sends no request, and also works after close. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_metrics_collect<'a>(
    consumers: Array<'a, Option<&cursus_consumer_t>>,
    count: Count<'a>,
    metrics: Out<'_, Option<Box<cursus_metrics_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let metrics = metrics.cleared("metrics")?;
        let mut families = Vec::new();
        for (i, consumer) in consumers.required(count, "consumers")?.iter().enumerate() {
            let consumer = consumer.required(&format!("consumers[{i}]"))?;
            families.extend(consumer.client().consumer()?.metrics());
        }
        metrics.put(Some(Box::new(cursus_metrics_t { text: text(&exposition(&families)) })));
        Ok(())
    })
}

/// Return the metrics in the Prometheus text format, to serve as `text/plain; version=0.0.4`. The string is valid until
/// `metrics` is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_metrics_text(metrics: Option<&cursus_metrics_t>) -> Text<'_> {
    metrics.map_or(Text::NULL, |metrics| Text::new(&metrics.text))
}

/// Free metrics. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_metrics_free(metrics: Option<Box<cursus_metrics_t>>) {
    drop(metrics);
}
