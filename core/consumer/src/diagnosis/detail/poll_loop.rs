//! A poll loop that is slower than its topics.

use tokio::time::Duration;

use super::evidence::Evidence;
use super::units::{percent, rounded, time};
use crate::diagnosis::LATE;
use crate::diagnosis::overruns::Overrun;

/// From this share of its time on, a loop's commits are the cause.
const COMMITTING: f64 = 0.5;

/// The advised batch takes this share of `max_poll_interval_ms`.
const SAFE_BATCH_TIME: f64 = 0.5;

/// A loop whose pace is known may hang once it has not asked for records for this long. Otherwise `MAY_HANG_AT_FIRST` applies.
const MAY_HANG: Duration = LATE.saturating_mul(2);
const MAY_HANG_AT_FIRST: Duration = Duration::from_secs(5);

const USE_RUN: &str = "run, which calls a handler for several records at once, or process them in batches.";

pub(super) fn application(evidence: &Evidence<'_>) -> String {
    let poll_loop = evidence.sample.poll_loop;
    // A loop that stays away much longer than last time has another problem.
    if let Some(overrun) = poll_loop.overrun.filter(|overrun| poll_loop.absence < 2 * overrun.took) {
        return exceeded_interval(evidence, overrun);
    }
    if poll_loop.has_timed_out {
        return left_group(evidence);
    }
    if evidence.window.commit_time_share() >= COMMITTING {
        return commits(evidence);
    }

    let absence = time(poll_loop.absence);
    let place = evidence.place();
    match poll_loop.pace {
        Some(pace) if poll_loop.absence < MAY_HANG => {
            format!("The poll loop takes {} per record{}.{place} Use {USE_RUN}", time(pace), evidence.arrivals())
        }
        Some(pace) => format!(
            "The poll loop took {} per record, and has not asked for more for {absence}.{place} If it hangs, give its \
             requests timeouts. Otherwise use {USE_RUN}",
            time(pace)
        ),
        None if poll_loop.absence >= MAY_HANG_AT_FIRST => format!(
            "The application has not asked for records for {absence}.{place} If it hangs, give its requests timeouts. \
             Otherwise use {USE_RUN}"
        ),
        None => {
            format!("The poll loop takes fewer records than are waiting{}.{place} Use {USE_RUN}", evidence.arrivals())
        }
    }
}

/// The setting with its value.
fn poll_interval(evidence: &Evidence<'_>) -> String {
    format!("{}={}", evidence.settings.spelled("max_poll_interval_ms"), evidence.settings.max_poll_interval_ms())
}

fn exceeded_interval(evidence: &Evidence<'_>, Overrun { took, records, .. }: Overrun) -> String {
    let interval = evidence.settings.max_poll_interval();
    let fitting = (records as f64 * SAFE_BATCH_TIME * interval.div_duration_f64(took)) as usize;
    let (work, remedy) = match records {
        1 => ("one record".to_owned(), "Give its requests timeouts".to_owned()),
        _ => {
            let setting = evidence.settings.spelled("max_poll_records");
            (format!("a batch of {records} records"), format!("Lower {setting} to about {}", fitting.max(1)))
        }
    };
    format!(
        "The poll loop needed {} for {work}, which exceeds {}. The consumer then leaves its group, and the uncommitted \
         records are delivered again.{} {remedy}, or raise that interval.",
        time(took),
        poll_interval(evidence),
        evidence.place()
    )
}

fn left_group(evidence: &Evidence<'_>) -> String {
    let poll_loop = evidence.sample.poll_loop;
    let remedy = match poll_loop.last_batch {
        0 | 1 => "raise that interval".to_owned(),
        records => {
            let setting = evidence.settings.spelled("max_poll_records");
            format!("lower {setting}, because its last batch of {records} records takes too long")
        }
    };
    format!(
        "The poll loop has not asked for records for {}, which exceeds {}, so the consumer has left its group.{} If the loop \
         hangs, give its requests timeouts. Otherwise {remedy}.",
        time(poll_loop.absence),
        poll_interval(evidence),
        evidence.place()
    )
}

fn commits(evidence: &Evidence<'_>) -> String {
    let window = evidence.window;
    let rate = window.commits as f64 / window.time.as_secs_f64();
    format!(
        "The poll loop spends {} of its time waiting for commits, of which it makes {} per second{}.{} Commit less often, \
         such as once for each batch, or remove the commit mode and call ack instead.",
        percent(window.commit_time_share()),
        rounded(rate),
        evidence.arrivals(),
        evidence.place()
    )
}
