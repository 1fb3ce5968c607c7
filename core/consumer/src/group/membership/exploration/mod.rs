//! Model checking of the state machine, with a few members, a coordinator and a faulty network. A violation of one of
//! the [`properties`] is reported with its shortest trace.

mod choices;
mod coordinator;
mod member;
mod properties;
mod steps;
mod symmetry;
mod world;

use cursus_exploration::{Property as _, explore};
use properties::{Ledger, Property};
use steps::Limits;
use world::World;

/// Explores the worlds, and requires that each property was checked at least once.
fn explore_all(worlds: &[(&str, World)], most_states: usize) {
    let mut all = Ledger::new();
    for (name, world) in worlds {
        let began = tokio::time::Instant::now();
        let explored = explore(world.clone(), most_states).unwrap_or_else(|why| panic!("{name}: {why}"));
        let (states, transitions, depth) = (explored.states, explored.transitions, explored.depth);
        println!(
            "{name}: {states} states, {transitions} transitions, up to {depth} events deep, {:.1?}",
            began.elapsed()
        );
        all.add(&explored.ledger);
    }
    for property in Property::ALL {
        println!("  held {:>11} times: {}", all.held(*property), property.says());
        assert!(all.held(*property) > 0, "{property:?} was never checked");
    }
}

/// Some members, of which one may be closed and one may commit once.
fn group(members: usize, faults: u8, slow: bool) -> World {
    World::group(members, Limits { faults, commits: 1, closes: 1, assignments: 0, slow })
}

/// Members that neither commit nor close.
fn staying(members: usize, faults: u8, slow: bool) -> World {
    World::group(members, Limits { faults, commits: 0, closes: 0, assignments: 0, slow })
}

fn manual(faults: u8, assignments: u8) -> World {
    World::manual(Limits { faults, commits: 0, closes: 1, assignments, slow: true })
}

#[test]
fn in_every_order_of_events_in_small_worlds_each_property_holds() {
    explore_all(
        &[
            ("one member, one fault", group(1, 1, true)),
            ("one member, two faults, no latency", group(1, 2, false)),
            ("two members, one fault, no latency", group(2, 1, false)),
            ("three members that stay, no latency", staying(3, 0, false)),
            ("one without a group, two faults", manual(2, 2)),
        ],
        300_000,
    );
}

#[test]
#[ignore = "takes minutes: make explore"]
fn in_larger_worlds_too() {
    explore_all(
        &[
            ("one member, three faults", group(1, 3, true)),
            ("one member, four faults, no latency", group(1, 4, false)),
            ("two members", group(2, 0, true)),
            ("two members that stay, one fault", staying(2, 1, true)),
            ("two members, two faults, no latency", group(2, 2, false)),
            ("three members, no latency", group(3, 0, false)),
            ("three members that stay, one fault, no latency", staying(3, 1, false)),
            ("one without a group, four faults", manual(4, 3)),
        ],
        20_000_000,
    );
}
