//! The embedded cluster answers the scripts of `tests/golden` as a real standalone broker does.

use cursus_golden::{Script, play_on_broker, play_on_embedded};

use crate::fixture::{Fixture, variable};
use crate::harness::ignore;

/// Writes the broker's replies to the scripts.
const RECORD: &str = "CURSUS_RECORD_GOLDEN";

async fn the_embedded_cluster_answers_as_the_broker_does() {
    if !Fixture::own(&[]).await.is_v2() {
        ignore("the scripts are for Wire v2");
    }

    let mut differences = Vec::new();
    for script in Script::all() {
        let settings = script.broker_settings();
        let fixture = Fixture::own(&Vec::from_iter(settings.iter().map(String::as_str))).await;
        let real = play_on_broker(&script, &fixture.brokers[0]).await;
        if variable(RECORD).is_some() {
            script.record(&real);
        }
        let embedded = play_on_embedded(&script).await;
        differences.extend(script.differences(&real, &embedded));
    }
    assert!(differences.is_empty(), "{} replies differ:\n{}", differences.len(), differences.join("\n"));
}

crate::harness::tests! {
    one thread: the_embedded_cluster_answers_as_the_broker_does;
}
