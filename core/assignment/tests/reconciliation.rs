//! Table-driven reconciliation tests. Each case runs with and without subscription consistency.

#[path = "../examples/reconcile/world.rs"]
mod world;

use serde::Deserialize;
use world::{Outcome, World};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    why: String,
    world: World,
    expect: Outcome,
    /// The expected result without subscription consistency, if it differs.
    without_rules: Option<Outcome>,
}

#[expect(clippy::print_stdout, reason = "prints both results for comparison")]
fn check(file: &str, cases: &str) {
    let cases: Vec<Case> = serde_json::from_str(cases).unwrap_or_else(|error| panic!("{file}: {error}"));
    for Case { name, why, world, expect, without_rules } in cases {
        let outcome = |found: Result<Outcome, String>| found.unwrap_or_else(|error| panic!("{name}: {error}"));
        let (with, without) = (outcome(world.outcome(true)), outcome(world.outcome(false)));
        println!("{name}: {why}\n    with the rules:    {with:?}\n    without the rules: {without:?}");
        assert_eq!(with, expect, "{name}: {why}");
        assert_eq!(without, without_rules.unwrap_or(expect), "{name}, without the rules: {why}");
    }
}

#[test]
fn worked_cases_give_the_expected_assignments() {
    check("worked.json", include_str!("cases/worked.json"));
}

#[test]
fn assignments_stay_within_the_subscription() {
    check("subscriptions.json", include_str!("cases/subscriptions.json"));
}
