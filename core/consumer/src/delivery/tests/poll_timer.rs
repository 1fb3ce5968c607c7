//! Waits for a broker pause the poll-interval timer, and the first running handler call restarts it.

use tokio::time::{Duration, Instant, advance};

use super::{delivery, install};
use crate::delivery::Calls;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn the_timer_continues_where_it_was_once_the_last_pause_ends() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    advance(SECOND).await;
    for pause in [delivery.polls.timer().pause(), delivery.polls.timer().pause()] {
        advance(400 * SECOND).await;
        assert_eq!(delivery.polls.idle_time(), Some(SECOND));
        drop(pause);
    }
    advance(SECOND).await;
    assert_eq!(delivery.polls.idle_time(), Some(2 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn a_poll_during_a_pause_earns_no_extra_time() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let pause = delivery.polls.timer().pause();
    advance(400 * SECOND).await;
    drop(delivery.polls.begin().unwrap());
    advance(400 * SECOND).await;
    drop(pause);
    advance(SECOND).await;
    assert_eq!(delivery.polls.idle_time(), Some(SECOND));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_starts_during_a_slow_callback_gets_the_whole_interval() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    delivery.polls.0.lock_settling_leases().polls.begin_run_callback();
    advance(400 * SECOND).await;

    // A record arrives, but the callback blocks the only thread.
    delivery.handlers.access(|view| view.set_running(1, Calls::NoneReturned, Instant::now()));
    assert_eq!(delivery.polls.idle_time(), None);
    assert!(delivery.statistics.is_stuck(300 * SECOND));

    delivery.handlers.access(|view| view.set_in_flight(1));
    advance(SECOND).await;
    assert_eq!(delivery.polls.idle_time(), Some(SECOND));
}
