//! A few hundred seeds, or as few as `CURSUS_TEST_SEEDS` asks for; `make simulate` runs as many as are wanted.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_simulation::{Action, Plan, Step, fingerprinted, run, run_progress};
use cursus_wire::WireVersion;

/// The kinds that exist only on Wire v1 get this share of a limited number of seeds.
const WIRE_V1_SHARE: f64 = 0.25;

#[test]
fn no_seed_contradicts_the_contract() {
    check(limited(0..200, 1.0), mostly_on_wire_v2);
}

fn mostly_on_wire_v2(seed: u64) -> Plan {
    if seed.is_multiple_of(4) { Plan::drawn(seed) } else { Plan::drawn(seed).on_wire_v2() }
}

#[test]
fn the_replay_command_has_every_flag() {
    assert_eq!(Plan::drawn(7).on_wire_v2().replay_command(&[]), "make simulate SEED=7 ARGS='--wire-version 2'");
    assert_eq!(
        Plan::drawn(7).in_subscription_group().replay_command(&["--shrink"]),
        "make simulate SEED=7 ARGS='--wire-version 1 --subscription --shrink'"
    );
}

#[test]
fn no_seed_contradicts_the_contract_in_a_subscription_group() {
    // Different seeds from the test above, for more coverage.
    check(limited(1000..1080, WIRE_V1_SHARE), |seed| Plan::drawn(seed).in_subscription_group());
}

#[test]
fn no_seed_contradicts_the_contract_in_a_cooperative_group() {
    check(limited(2000..2030, 1.0), |seed| Plan::drawn(seed).in_cooperative_group());
}

#[test]
fn no_seed_contradicts_the_contract_in_a_multi_topic_group() {
    check(limited(3000..3024, 1.0), |seed| Plan::drawn(seed).in_multi_topic_group());
}

#[test]
fn no_seed_contradicts_the_contract_in_a_cluster_restart() {
    check(limited(4000..4030, WIRE_V1_SHARE), |seed| Plan::drawn(seed).with_cluster_restart());
}

/// Keeps the first `factor` times `CURSUS_TEST_SEEDS` seeds, or all of them if that variable is not set.
fn limited(seeds: Range<u64>, factor: f64) -> Range<u64> {
    let Ok(limit) = std::env::var("CURSUS_TEST_SEEDS") else { return seeds };
    let Ok(limit @ 1..) = limit.parse::<u32>() else {
        panic!("CURSUS_TEST_SEEDS must be a positive integer, not {limit:?}");
    };
    let count = (f64::from(limit) * factor).ceil() as u64;
    seeds.start..seeds.end.min(seeds.start + count)
}

fn check(seeds: Range<u64>, drawn: fn(u64) -> Plan) {
    let (next, found) = (AtomicU64::new(seeds.start), std::sync::Mutex::new(Vec::new()));
    let threads = std::thread::available_parallelism().map_or(1, Into::into);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || !found.lock().unwrap().is_empty() {
                        return;
                    }
                    let plan = drawn(seed);
                    if let Some(violation) = run(&plan, false).violation {
                        found.lock().unwrap().push(format!("`{}`: {violation}", plan.replay_command(&[])));
                    }
                }
            });
        }
    });
    let found = found.into_inner().unwrap();
    assert!(found.is_empty(), "stopped at the first failing seed:\n{}", found.join("\n"));
}

#[test]
fn a_seed_is_deterministic() {
    for seed in limited(0..20, 0.5) {
        let plan = mostly_on_wire_v2(seed);
        let (once, first) = fingerprinted(|| run(&plan, true));
        let (again, second) = fingerprinted(|| run(&plan, true));
        assert!(first == second && once.trace == again.trace, "seed {seed} is not deterministic");
        assert!(once.delivered > 0 || once.done.is_empty(), "seed {seed} delivered nothing");
    }
}

#[test]
fn each_kind_has_a_fingerprint_that_depends_only_on_the_seed() {
    type Simulate = fn(u64);
    let kinds: [(&str, Simulate); 5] = [
        ("handlers", |seed| drop(cursus_simulation::run_handlers(seed))),
        ("incidents", |seed| drop(cursus_simulation::run_incidents(seed))),
        ("pattern jobs", |seed| drop(cursus_simulation::run_pattern_jobs(seed))),
        ("progress", |seed| drop(run_progress(seed, false))),
        ("lost tails", |seed| drop(cursus_simulation::run_lost_tails(seed, WireVersion::V2, false, false))),
    ];
    for (name, simulate) in kinds {
        let [first, again, other] = [0, 0, 1].map(|seed| fingerprinted(|| simulate(seed)).1);
        assert_eq!(first, again, "{name}");
        assert_ne!(first, other, "{name}");
    }
}

#[test]
fn no_sequence_contradicts_the_progress_model() {
    // A sequence takes a small fraction of the time of a plan.
    for seed in limited(0..500, 25.0) {
        let violations = run_progress(seed, false).violations;
        assert!(violations.is_empty(), "`make simulate SEED={seed} ARGS=--progress`: {violations:?}");
    }
}

#[test]
fn a_sequence_of_the_progress_model_is_deterministic() {
    for seed in 0..10 {
        assert_eq!(run_progress(seed, true), run_progress(seed, true), "seed {seed}");
    }
}

#[test]
fn a_plan_is_read_back_as_it_was_written() {
    let plan = Plan::drawn(7);
    plan.check().unwrap();
    let text = serde_json::to_string(&plan).unwrap();
    assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
}

#[test]
fn invalid_plans_are_rejected() {
    type Mutation = fn(&mut Plan);
    let wrong: [(&str, Mutation); 8] = [
        ("need wire version 2", |plan| plan.cooperative = true),
        ("subscription groups", |plan| *plan = plan.clone().on_wire_v2().in_subscription_group()),
        ("a member", |plan| plan.members.clear()),
        ("earliest or latest", |plan| plan.reset = "sometimes".to_owned()),
        ("fetch_wait", |plan| plan.members[0].settings.push(("fetch_wait".to_owned(), "1".to_owned()))),
        ("member 9", |plan| plan.steps.push(Step { at_ms: 0, what: Action::Ask { member: 9 } })),
        ("broker 9", |plan| plan.steps.push(Step { at_ms: 0, what: Action::Freeze { broker: 9 } })),
        ("no command", |plan| {
            plan.steps.push(Step { at_ms: 0, what: Action::Hold { command: "NOPE".to_owned(), ms: 1 } });
        }),
    ];
    for (named, fault) in wrong {
        let mut plan = Plan::drawn(7);
        fault(&mut plan);
        let error = plan.check().expect_err(named);
        assert!(error.contains(named), "{error:?} doesn't name {named:?}");
    }
}

#[test]
fn a_printed_plan_has_one_line_for_each_step_and_can_be_read_again() {
    let plan = mostly_on_wire_v2(1);
    let text = plan.to_json().unwrap();
    assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
    assert!(text.lines().count() <= plan.members.len() + plan.steps.len() + 25, "{text}");
}

/// Replays minimised schedules that once found a bug.
#[test]
fn saved_regression_plans_pass() {
    let found = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("found");
    let mut plans: Vec<_> = std::fs::read_dir(found).unwrap().map(|entry| entry.unwrap().path()).collect();
    plans.sort();
    assert!(!plans.is_empty(), "the plans are gone");
    for path in plans {
        let plan: Plan = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
        plan.check().unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        let violation = run(&plan, false).violation;
        assert!(violation.is_none(), "{}: {}", path.display(), violation.unwrap_or_default());
    }
}
