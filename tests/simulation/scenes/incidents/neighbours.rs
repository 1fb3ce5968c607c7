//! One topic's outage, bug, slow calls or delay beside another topic, with the recommended options and 16 slots.

use std::collections::BTreeMap;

use cursus_consumer::HandlerContext;

use super::*;

const PARTITIONS: u32 = 6;
const CALL: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(10);

/// A call that has returned. Its times count from the start of the scene's service.
#[derive(Clone, Debug)]
struct Call {
    topic: String,
    partition: u32,
    offset: u64,
    start: Duration,
    has_succeeded: bool,
}

/// The time that a call takes and its failure, given its topic, its record's offset and its start.
type Script = fn(&str, u64, Duration) -> (Duration, Option<Failure>);

struct Shop<'a> {
    scene: &'a Scene,
    topics: &'static [&'static str],
    began: Instant,
    calls: Arc<Mutex<Vec<Call>>>,
}

fn with_topics(topics: &'static [&'static str], test: impl AsyncFnOnce(Shop<'_>)) {
    with_records(1, 0, async |scene| {
        topics.iter().for_each(|topic| scene.cluster.create_topic(topic, PARTITIONS).unwrap());
        test(Shop { scene, topics, began: Instant::now(), calls: Arc::default() }).await;
    });
}

fn recommended() -> RunOptions {
    by_key().concurrency(16).handler_timeout(30 * SECOND).max_failure_ratio(0.02)
}

impl Shop<'_> {
    fn fill(&self, topic: &str, records_per_partition: u64) {
        for partition in 0..PARTITIONS {
            let records = (0..records_per_partition).map(|offset| ((offset % 499).to_string(), "v"));
            self.scene.cluster.produce(topic, partition, records).unwrap();
        }
    }

    fn start(&self, options: RunOptions, script: Script) -> Consumer {
        let settings = [("group_protocol", "cooperative".into()), ("group_template", "{group}.{topic}".into())];
        let consumer = self.scene.consumer(&settings);
        consumer.subscribe(self.topics.iter().copied()).unwrap();
        let (own, calls, began) = (consumer.clone(), self.calls.clone(), self.began);
        let handler = Handler::each_record(move |record: Record| {
            let (calls, start, offset) = (calls.clone(), began.elapsed(), record.offset());
            let (topic, partition) = (record.partition().topic.as_str().to_owned(), record.partition().partition);
            async move {
                let (time, failure) = script(&topic, offset, start);
                sleep(time).await;
                calls.lock().unwrap().push(Call { topic, partition, offset, start, has_succeeded: failure.is_none() });
                failure.map_or(Ok(()), Err)
            }
        });
        tokio::spawn(async move { own.run_with(options, handler).await });
        consumer
    }

    async fn wait_until(&self, second: u32) {
        tokio::time::sleep_until(self.began + second * SECOND).await;
    }

    /// The calls for a topic that started in these seconds.
    fn calls(&self, topic: &str, seconds: std::ops::Range<u64>) -> Vec<Call> {
        let calls = self.calls.lock().unwrap();
        calls.iter().filter(|call| call.topic == topic && seconds.contains(&call.start.as_secs())).cloned().collect()
    }

    fn successes(&self, topic: &str, seconds: std::ops::Range<u64>) -> usize {
        self.calls(topic, seconds).iter().filter(|call| call.has_succeeded).count()
    }

    fn letters(&self) -> u64 {
        self.scene.cluster.end_offsets("dead")[&0]
    }

    fn committed(&self, topic: &str) -> usize {
        self.scene.cluster.committed(&format!("g.{topic}"), topic).values().sum::<u64>() as usize
    }

    /// Produces 20 orders a second, and returns the longest time until the first call for one.
    async fn longest_order_delay(&self, seconds: u32) -> Duration {
        let mut produced = BTreeMap::new();
        for number in 0..20 * seconds {
            let partition = number % PARTITIONS;
            produced.insert((partition, self.scene.cluster.end_offsets("orders")[&partition]), self.began.elapsed());
            self.scene.cluster.produce("orders", partition, [(number.to_string(), "v")]).unwrap();
            sleep(SECOND / 20).await;
        }
        sleep(2 * TIMEOUT).await;
        let calls = self.calls("orders", 0..u64::MAX);
        let delay = |call: &Call| Some(call.start - produced.remove(&(call.partition, call.offset))?);
        let longest = calls.iter().filter_map(delay).max().unwrap();
        assert!(produced.is_empty(), "{produced:?}");
        longest
    }
}

fn down_during(seconds: std::ops::Range<u64>, time: Duration) -> Option<Failure> {
    seconds.contains(&time.as_secs()).then(|| Failure::unavailable("refused"))
}

fn one_bad_in_100(offset: u64) -> Option<Failure> {
    (offset % 100 == 70).then(|| Failure::new("bad order"))
}

#[test]
fn a_repaired_topic_resumes_at_once_beside_bad_records() {
    with_topics(&["orders", "emails"], async |shop| {
        shop.fill("orders", 3_000);
        shop.fill("emails", 3_000);
        shop.start(recommended(), |topic, offset, time| match topic {
            "emails" => (CALL, down_during(5..10, time)),
            _ => (CALL, one_bad_in_100(offset)),
        });
        shop.wait_until(14).await;
        assert!(shop.successes("emails", 10..11) > 0);
        // A healthy run handles about 770 records a second.
        let orders = shop.successes("orders", 6..10);
        assert!(orders >= 4 * 620, "{orders}");
    });
}

#[test]
fn resets_that_never_recover_do_not_use_up_the_retries_of_an_outage() {
    with_topics(&["orders", "emails"], async |shop| {
        shop.fill("orders", 3_000);
        shop.fill("emails", 500);
        // Each of these orders is reset once, and then turns out to be bad.
        shop.start(recommended().max_failure_ratio(0.1), |topic, offset, time| match topic {
            "emails" => (CALL, down_during(2..15, time)),
            _ if offset % 40 != 30 => (CALL, None),
            _ if HandlerContext::current().unwrap().waited.is_zero() => (CALL, Some(Failure::unavailable("reset"))),
            _ => (CALL, Some(Failure::permanent("bad order"))),
        });
        shop.wait_until(19).await;
        assert!(shop.successes("emails", 15..18) > 0);
    });
}

#[test]
fn one_topics_successes_do_not_pay_for_the_letters_of_another() {
    with_topics(&["orders", "emails"], async |shop| {
        shop.fill("orders", 4_000);
        shop.fill("emails", 500);
        shop.start(recommended(), |topic, _, time| {
            (CALL, (topic == "emails" && time < 25 * SECOND).then(|| Failure::new("bug")))
        });
        shop.wait_until(50).await;
        assert_eq!((shop.letters(), shop.committed("emails")), (30, 3_000));
    });
}

#[test]
fn a_bad_deploy_on_many_topics_spends_only_the_runs_savings() {
    with_topics(&["a", "b", "c", "d"], async |shop| {
        shop.topics.iter().for_each(|topic| shop.fill(topic, 300));
        shop.start(recommended(), |_, offset, _| (CALL, (offset >= 200).then(|| Failure::new("bug"))));
        shop.wait_until(50).await;
        assert!((30..=32).contains(&shop.letters()), "{}", shop.letters());
    });
}

#[test]
fn many_small_topics_get_past_their_first_bad_records() {
    with_records(1, 0, async |scene| {
        let topics: Vec<_> = (0..60).map(|number| format!("tenant-{number}")).collect();
        for (number, topic) in topics.iter().enumerate() {
            scene.cluster.create_topic(topic, 1).unwrap();
            let values = (0..300).map(|offset| if offset % 100 == number { "bad" } else { "good" });
            scene.cluster.produce(topic, 0, values.map(|value| ("key", value))).unwrap();
        }
        let consumer = scene.consumer(&[("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(&topics).unwrap();
        let handler = Handler::each_record(|record: Record| async move {
            sleep(CALL).await;
            if record.value() == b"bad" { Err(Failure::new("bad order")) } else { Ok(()) }
        });
        tokio::spawn(async move { consumer.run_with(recommended(), handler).await });
        sleep(50 * SECOND).await;
        let is_stuck = |topic: &&String| scene.cluster.committed(&format!("g.{topic}"), topic).get(&0) != Some(&300);
        assert_eq!(topics.iter().filter(is_stuck).count(), 0);
        assert_eq!(scene.cluster.end_offsets("dead")[&0], 180);
    });
}

#[test]
fn a_slow_topic_gets_its_share_of_a_rate_limit() {
    for topics in [&["orders", "emails"][..], &["orders", "emails", "a", "b", "c", "d"]] {
        with_topics(topics, async |shop| {
            shop.fill("orders", 300);
            shop.fill("emails", 300);
            shop.start(recommended().max_calls_per_second(40.0), |topic, _, _| {
                (Duration::from_millis(if topic == "emails" { 300 } else { 5 }), None)
            });
            shop.wait_until(30).await;
            let [orders, emails] = ["orders", "emails"].map(|topic| shop.successes(topic, 5..25));
            assert!(orders >= 320 && emails >= 320, "{orders} orders and {emails} emails");
        });
    }
}

#[test]
fn slow_calls_leave_a_slot_for_live_records_of_another_topic() {
    for topics in [&["orders", "emails"][..], &["orders", "emails", "texts"]] {
        with_topics(topics, async |shop| {
            shop.start(recommended(), |topic, _, _| match topic {
                "orders" => (CALL, None),
                _ => (TIMEOUT, Some(Failure::unavailable("timed out"))),
            });
            for topic in &topics[1..] {
                sleep(3 * SECOND).await;
                shop.fill(topic, 300);
            }
            // The run backs off after about 50 s.
            let delay = shop.longest_order_delay(90).await;
            assert!(delay < SECOND, "{topics:?}: {delay:?}");
        });
    }
}

#[test]
fn the_retry_of_a_reset_does_not_queue_behind_the_slow_retries_of_another_topic() {
    with_topics(&["orders", "emails"], async |shop| {
        shop.fill("emails", 300);
        shop.start(recommended(), |topic, _, _| match topic {
            "emails" => (TIMEOUT, Some(Failure::unavailable("timed out"))),
            _ => (CALL, HandlerContext::current().unwrap().waited.is_zero().then(|| Failure::unavailable("reset"))),
        });
        // Too few records wait for a backoff.
        shop.wait_until(33).await;
        shop.scene.cluster.produce("orders", 0, [("key", "v")]).unwrap();
        shop.wait_until(37).await;
        assert_eq!(shop.successes("orders", 33..36), 1);
    });
}

#[test]
fn busy_topics_leave_slots_only_to_idle_ones() {
    let table: [(&[&str], usize, usize, usize); 5] = [
        (&["a"], 1, 16, 16),
        (&["a", "b"], 1, 16, 15),
        (&["a", "b"], 2, 16, 16),
        (&["a", "b"], 1, 3, 3),
        (&["a", "b", "c", "d", "e"], 1, 16, 14),
    ];
    for (topics, busy, concurrency, expected) in table {
        with_topics(topics, async |shop| {
            let consumer = shop.start(recommended().concurrency(concurrency), |_, _, _| (SECOND, None));
            sleep(3 * SECOND).await;
            topics[..busy].iter().for_each(|topic| shop.fill(topic, 100));
            sleep(5 * SECOND / 2).await;
            assert_eq!(consumer.statistics().handlers_in_flight as usize, expected, "{busy} of {topics:?}");
        });
    }
}

#[test]
fn an_explicit_delay_holds_only_its_own_topic() {
    with_topics(&["orders", "emails"], async |shop| {
        let consumer = shop.start(recommended(), |topic, offset, time| {
            let is_refused = topic == "emails" && offset == 0 && time < 60 * SECOND;
            (CALL, is_refused.then(|| Failure::unavailable_for(120 * SECOND, "HTTP 429")))
        });
        shop.wait_until(3).await;
        shop.scene.cluster.produce("emails", 0, [("key", "v")]).unwrap();
        shop.wait_until(4).await;
        shop.fill("emails", 10);
        let delay = shop.longest_order_delay(30).await;
        assert!(delay < SECOND, "{delay:?}");

        // The delay outlasts a rebalance.
        let visitor = shop.scene.consumer(&[
            ("topic", "emails".into()),
            ("group_id", "g.emails".into()),
            ("group_protocol", "cooperative".into()),
        ]);
        visitor.start(None).await.unwrap();
        sleep(10 * SECOND).await;
        visitor.close(None).await;
        shop.wait_until(130).await;
        assert!(consumer.statistics().rebalances > 0);
        assert_eq!((shop.calls("emails", 4..123).len(), shop.committed("emails")), (0, 61));
    });
}

#[test]
fn topics_that_share_an_api_end_their_delays_together() {
    static BLOCKED_UNTIL: Mutex<Option<Duration>> = Mutex::new(None);
    with_topics(&["orders", "a", "b", "c"], async |shop| {
        shop.start(recommended(), |topic, _, time| {
            let mut blocked_until = BLOCKED_UNTIL.lock().unwrap();
            if topic == "orders" || time < 5 * SECOND || blocked_until.is_some_and(|end| end <= time) {
                return (CALL, None);
            }
            *blocked_until = Some(time + 3 * SECOND);
            (CALL, Some(Failure::unavailable_for(3 * SECOND, "HTTP 429")))
        });
        for number in 0..30 {
            for topic in shop.topics {
                shop.scene.cluster.produce(topic, 0, [(number.to_string(), "v")]).unwrap();
                sleep(SECOND / 8).await;
            }
        }
        for topic in ["a", "b", "c"] {
            assert!(shop.successes(topic, 8..10) >= 6, "{:?}", shop.calls(topic, 5..15));
        }
        assert_eq!(shop.successes("orders", 6..8), 4);
    });
}

#[test]
fn a_topic_that_stays_throttled_does_not_prolong_the_delay_of_another_indefinitely() {
    for script in [(|topic, _, time| throttled_beside_emails(topic, time, SECOND)) as Script, |topic, _, time| {
        throttled_beside_emails(topic, time, 120 * SECOND)
    }] {
        with_topics(&["orders", "emails"], async |shop| {
            shop.start(recommended(), script);
            shop.wait_until(4).await;
            shop.fill("orders", 10);
            shop.wait_until(6).await;
            shop.fill("emails", 10);
            shop.wait_until(11).await;
            assert_eq!(shop.successes("orders", 7..10), 60);
        });
    }
}

/// Orders are asked once to wait for 3 s, and emails always for `delay`.
fn throttled_beside_emails(topic: &str, time: Duration, delay: Duration) -> (Duration, Option<Failure>) {
    let delay = if topic == "emails" { Some(delay) } else { (time < 6 * SECOND).then_some(3 * SECOND) };
    (CALL, delay.map(|delay| Failure::unavailable_for(delay, "HTTP 429")))
}

#[test]
fn a_stop_during_a_partial_outage_is_prompt_and_repeats_no_healthy_record() {
    let scripts: [Script; 2] = [
        |topic, offset, time| match topic {
            "emails" => (CALL, down_during(3..60, time)),
            _ => {
                let is_reset = offset % 100 == 70 && HandlerContext::current().unwrap().waited.is_zero();
                (CALL, is_reset.then(|| Failure::unavailable("reset")))
            }
        },
        |topic, _, time| {
            let is_refused = topic == "emails" && time > 3 * SECOND;
            (CALL, is_refused.then(|| Failure::unavailable_for(120 * SECOND, "HTTP 429")))
        },
    ];
    for script in scripts {
        with_topics(&["orders", "emails"], async |shop| {
            shop.fill("orders", 3_000);
            shop.fill("emails", 3_000);
            let consumer = shop.start(recommended(), script);
            shop.wait_until(12).await;
            consumer.stop(None);
            shop.wait_until(14).await;
            assert_eq!((consumer.state(), shop.letters()), (cursus_consumer::State::Closed, 0));
            assert_eq!(shop.committed("orders"), shop.successes("orders", 0..14));
            let repeats = consumer.statistics().given_up.join("\n");
            assert!(repeats.contains("emails-0 will be redelivered"), "{repeats}");
            assert!(repeats.contains("(waiting after a failure: "), "{repeats}");
            assert!(!repeats.contains("in progress") && !repeats.contains("at most 0"), "{repeats}");
        });
    }
}

#[test]
fn a_partial_outage_beside_bad_records_ends_after_a_rebalance() {
    with_topics(&["orders", "emails"], async |shop| {
        shop.fill("orders", 6_000);
        shop.fill("emails", 500);
        let script: Script = |topic, offset, time| match topic {
            "emails" => (CALL, down_during(2..22, time)),
            _ => (CALL, one_bad_in_100(offset)),
        };
        shop.start(recommended(), script);
        shop.wait_until(10).await;
        shop.start(recommended(), script);
        shop.wait_until(60).await;
        let resumed = shop.calls("emails", 22..24).into_iter().filter(|call| call.has_succeeded);
        assert_eq!(BTreeSet::from_iter(resumed.map(|call| call.partition)).len(), 6);
        assert!(shop.successes("orders", 18..22) >= 4 * 2 * 620, "{}", shop.successes("orders", 18..22));
        assert_eq!((shop.committed("orders"), shop.committed("emails"), shop.letters()), (36_000, 3_000, 360));
    });
}
