//! Several topics with separate memberships.

use std::collections::BTreeMap;

use super::*;

fn named(name: &str) -> Topic {
    Topic::new(name).unwrap()
}

/// Assigns partition 0 of the topics `t` and `u`.
fn two() -> Arc<Delivery> {
    let delivery = delivery(1 << 20, false);
    delivery.subscription.set(&[topic(), named("u")].into());
    assert_eq!(delivery.lifecycle.state(), State::New);
    for topic in [topic(), named("u")] {
        let start = Start { position: 0, committed: None };
        delivery.assignment.install(
            &topic,
            &BTreeMap::from([(TopicPartition::new(topic.clone(), 0), start)]),
            None,
            false,
        );
    }
    delivery
}

#[test]
fn a_rebalance_of_one_topic_does_not_affect_another() {
    let delivery = two();
    assert_eq!(delivery.lifecycle.state(), State::Running);
    let kept = delivery.assignment.get(&TopicPartition::new(named("u"), 0)).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 0..3).unwrap();

    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(delivery.lifecycle.state(), State::Rebalancing, "one rebalancing topic is enough");
    assert_eq!(delivery.intake.counts().buffered_bytes, 0);
    assert_eq!(delivery.assignment.get(&TopicPartition::new(named("u"), 0)), Some(kept), "its epoch is unchanged");
    assert_eq!(delivery.polls.try_next(10).unwrap_err().kind(), ErrorKind::Rebalancing);
    assert!(delivery.polls.try_next(10).unwrap().is_none());

    install(&delivery, &[(0, 0)]);
    assert_eq!(delivery.lifecycle.state(), State::Running);
}
