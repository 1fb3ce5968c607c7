//! Model checking of subscription groups: explores every order of events for a small group, an asynchronous assignor
//! and a network that loses and delays messages. A violation of the [`properties`] is reported with its shortest trace.

mod properties;
mod reader;
mod state_hash;
mod steps;
mod transitions;
mod world;

use cursus_exploration::{Property as _, World as _, explore};
use properties::{Ledger, Property};
use proptest::prelude::*;
use world::{EventBudget, World};

use crate::group::GroupSettings;
use crate::pattern::Pattern;
use crate::subscription::{Subscription, UnresolvedPattern};

/// Explores the models and prints statistics. Fails if a property was never checked.
fn explore_all(worlds: &[(&str, World)], most_states: usize) {
    let mut all = Ledger::new();
    for (name, world) in worlds {
        let explored = explore(world.clone(), most_states).unwrap_or_else(|why| panic!("{name}: {why}"));
        let (states, transitions, depth) = (explored.states, explored.transitions, explored.depth);
        println!("{name}: {states} states, {transitions} transitions, up to {depth} events deep");
        all.add(&explored.ledger);
    }
    for property in Property::ALL {
        println!("  held {:>11} times: {}", all.held(*property), property.says());
        assert!(all.held(*property) > 0, "{property:?} was never checked");
    }
}

/// Indices of the initial subscriptions: both topics, only the second, or a pattern that matches both.
const BOTH: usize = 0;
const B: usize = 2;
const ANY: usize = 3;

fn joining(members: &[usize], budget: EventBudget) -> World {
    World::new(members, GroupSettings::default(), budget)
}

fn group(members: &[usize], budget: EventBudget) -> World {
    joining(members, budget).settled()
}

#[test]
fn in_every_order_of_events_in_small_worlds_each_property_holds() {
    let none = EventBudget::default();
    let slow = EventBudget { slow: true, ..none };
    explore_all(
        &[
            ("two joining members, interleaved", joining(&[BOTH, B], slow)),
            ("one joining member, two faults", joining(&[BOTH], EventBudget { faults: 2, commits: 1, ..none })),
            (
                "one member resubscribing, interleaved",
                group(&[BOTH], EventBudget { subscriptions: 2, commits: 1, ..slow }),
            ),
            ("one member, topics recreated", group(&[ANY], EventBudget { topics: 2, faults: 1, ..none })),
            (
                "two members, one resubscribing",
                group(&[BOTH, BOTH], EventBudget { subscriptions: 1, commits: 1, ..none }),
            ),
            ("two members, two faults", group(&[BOTH, BOTH], EventBudget { faults: 2, ..none })),
            ("two members, one leaving", group(&[BOTH, BOTH], EventBudget { closes: 1, ..none })),
        ],
        100_000,
    );
}

#[test]
#[ignore = "takes minutes: make explore"]
fn properties_hold_in_larger_models() {
    let none = EventBudget::default();
    let slow = EventBudget { slow: true, ..none };
    let match_none = GroupSettings { unresolved_pattern: UnresolvedPattern::MatchNone, ..GroupSettings::default() };
    let some = EventBudget { faults: 1, subscriptions: 1, commits: 1, ..none };
    explore_all(
        &[
            ("two members, mixed events", group(&[BOTH, BOTH], EventBudget { closes: 1, ..some })),
            ("unresolved patterns match nothing", World::new(&[BOTH, BOTH], match_none, some).settled()),
            (
                "two members, one commit, two faults",
                group(&[BOTH, BOTH], EventBudget { faults: 2, commits: 1, ..none }),
            ),
            ("two joining members, two faults", joining(&[BOTH, BOTH], EventBudget { faults: 2, commits: 1, ..none })),
            ("two members resubscribing", group(&[BOTH, BOTH], EventBudget { subscriptions: 3, commits: 1, ..none })),
            ("two members, topics recreated", group(&[BOTH, ANY], EventBudget { topics: 3, commits: 1, ..none })),
            ("two members, interleaved", group(&[BOTH, BOTH], EventBudget { subscriptions: 1, ..slow })),
            ("three members, one fault", group(&[BOTH, BOTH, BOTH], EventBudget { faults: 1, commits: 1, ..none })),
            (
                "one member, all events, interleaved",
                group(&[BOTH], EventBudget { topics: 1, ..EventBudget { slow: true, ..some } }),
            ),
        ],
        10_000_000,
    );
}

fn large_world() -> World {
    let pattern = |pattern| Subscription::matching(Pattern::new(pattern).expect("a pattern"));
    let choices = [
        Subscription::to(["a", "b", "c", "d"]),
        Subscription::to(["a", "b"]),
        Subscription::to(["d", "none"]),
        Subscription { names: ["a".into()].into(), ..pattern("c|d") },
        pattern("[a-c]"),
        pattern(".*"),
        Subscription::default(),
    ];
    let budget = EventBudget { faults: 60, closes: 3, subscriptions: 60, topics: 20, commits: 60, slow: true };
    World::of(&[5, 3, 1, 2], choices.into(), &[0, 1, 2, 3, 4, 5], GroupSettings::default(), budget)
}

proptest! {
    #[test]
    fn properties_hold_on_random_walks_in_a_large_model(choices in prop::collection::vec(any::<prop::sample::Index>(), 400)) {
        let (mut world, mut ledger) = (large_world(), Ledger::new());
        for choice in choices {
            let step = *choice.get(&world.steps());
            world.take(step, &mut ledger);
            world.check(&mut ledger);
            prop_assert!(ledger.broken.is_none(), "{:?} is broken by {:?}: {}", ledger.broken, step, world.summary());
        }
        let settled = world.settled();
        prop_assert!(settled.is_converged(), "does not converge: {}", settled.summary());
    }
}
