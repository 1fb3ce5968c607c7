//! `cursus_histogram_t`.

use cursus_c_pointers::Out;
use cursus_consumer::Histogram;

/// The distribution of a duration since the consumer was created. Valid until its `cursus_stats_t` is freed.
pub struct cursus_histogram_t(pub(crate) Histogram);

/// Return the number of observations.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_histogram_count(histogram: Option<&cursus_histogram_t>) -> u64 {
    histogram.map_or(0, |histogram| histogram.0.count())
}

/// Return the sum of all observations, in seconds.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_histogram_sum(histogram: Option<&cursus_histogram_t>) -> f64 {
    histogram.map_or(0.0, |histogram| histogram.0.sum())
}

/// Get the upper bound of bucket `i` in seconds, and the number of observations at or below it. Returns false if `i` is out
/// of range. All bounds are finite.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_histogram_bucket(
    histogram: Option<&cursus_histogram_t>,
    i: usize,
    bound: Out<'_, f64>,
    count: Out<'_, u64>,
) -> bool {
    let bucket = histogram.and_then(|histogram| histogram.0.buckets().nth(i));
    let Some((upper_bound, observations)) = bucket else { return false };
    bound.put_some(Some(upper_bound));
    count.put_some(Some(observations));
    true
}
