//! `simulate`: runs seeds and reports coverage, or replays and shrinks a failing one.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use cursus_simulation::workloads::run_catch_up;
use cursus_simulation::{
    Checks, HandlerOutcome, Outcome, Plan, fingerprinted, run, run_handlers, run_incidents, run_lost_tails,
    run_pattern_jobs, run_progress, shrink,
};
use cursus_wire::WireVersion;

/// Runs the engine and the embedded cluster on a simulated network and clock.
#[derive(Parser)]
struct Arguments {
    /// The number of seeds.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run one seed. Prints its plan, and its trace on standard error.
    #[arg(long, conflicts_with = "plan")]
    seed: Option<u64>,
    /// Run and trace the plan in this file.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// With a subscription group instead of a classic one, on wire version 1.
    #[arg(long, conflicts_with = "plan")]
    subscription: bool,
    /// With a cooperative group, on wire version 2.
    #[arg(long, conflicts_with_all = ["plan", "subscription"])]
    cooperative: bool,
    /// With a multi-topic group, on wire version 2.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative"])]
    multi_topic: bool,
    /// With failing, slow and stuck handlers. Each seed chooses its wire version and group protocol.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative", "multi_topic", "wire_version", "shrink"])]
    handlers: bool,
    /// With outages of the handlers' database, bad deploys, bad keys and restarts. Checks the dead letters and the limits.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative", "multi_topic", "wire_version", "shrink"])]
    #[arg(conflicts_with_all = ["handlers", "progress", "lost_tails"])]
    incidents: bool,
    /// Check random sequences of polls, loops, runs, acks, commits, seeks and rebalances against a model, on one thread.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative", "multi_topic", "wire_version", "shrink"])]
    #[arg(conflicts_with = "handlers")]
    progress: bool,
    /// With brokers that lose the ends of their logs and move leaders routinely. Checks the records' contents.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "multi_topic", "handlers", "progress", "shrink"])]
    lost_tails: bool,
    /// With a restart of the whole cluster, from which one broker returns early and denies the topic.
    #[arg(long, conflicts_with_all = ["plan", "handlers", "incidents", "progress", "lost_tails"])]
    cluster_restart: bool,
    /// With a job that subscribes to a pattern while the whole cluster restarts. Each seed chooses its wire version.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative", "multi_topic", "wire_version", "shrink"])]
    #[arg(conflicts_with_all = ["handlers", "incidents", "progress", "lost_tails", "cluster_restart"])]
    pattern_jobs: bool,
    /// With a slow or pausing service that works off a backlog, without faults. Bounds its bytes and connections.
    #[arg(long, conflicts_with_all = ["plan", "subscription", "cooperative", "multi_topic", "wire_version", "shrink"])]
    #[arg(conflicts_with_all = ["handlers", "incidents", "progress", "lost_tails", "cluster_restart", "pattern_jobs"])]
    catch_up: bool,
    /// The wire protocol of the brokers: 1 or 2.
    #[arg(long, default_value_t = WireVersion::V2, value_name = "VERSION", conflicts_with = "plan")]
    #[arg(default_value_if("subscription", "true", "1"))]
    wire_version: WireVersion,
    /// Finds the smallest schedule of this seed or plan that still fails.
    #[arg(long)]
    shrink: bool,
    /// Print only the fingerprint of each seed: a hash of the order and time of its calls, commits and requests.
    #[arg(long, conflicts_with_all = ["plan", "seed", "shrink"])]
    fingerprints: bool,
    /// Continue after a violation.
    #[arg(long)]
    keep_going: bool,
    /// The number of threads; one per core by default.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
}

impl Arguments {
    fn drawn(&self, seed: u64) -> Plan {
        let plan = Plan::drawn(seed);
        let plan = if self.cluster_restart { plan.with_cluster_restart() } else { plan };
        if self.cooperative || self.multi_topic {
            let plan = if self.cooperative { plan.in_cooperative_group() } else { plan.in_multi_topic_group() };
            return Plan { wire_version: self.wire_version, ..plan };
        }
        let plan = if self.wire_version == WireVersion::V2 { plan.on_wire_v2() } else { plan };
        if self.subscription { plan.in_subscription_group() } else { plan }
    }

    /// Runs one seed of the selected kind, and returns whether it has no violation.
    fn passes(&self, seed: u64) -> bool {
        if self.handlers {
            run_handlers(seed).is_ok()
        } else if self.incidents {
            run_incidents(seed).is_ok()
        } else if self.pattern_jobs {
            run_pattern_jobs(seed).is_ok()
        } else if self.catch_up {
            run_catch_up(seed).is_ok()
        } else if self.progress {
            run_progress(seed, false).violations.is_empty()
        } else if self.lost_tails {
            run_lost_tails(seed, self.wire_version, self.cooperative, false).is_ok()
        } else {
            run(&self.drawn(seed), false).violation.is_none()
        }
    }
}

#[derive(Default)]
struct Totals {
    done: BTreeMap<String, u64>,
    checks: Checks,
    delivered: u64,
    simulated: Duration,
    longest_stall: (Duration, u64),
    failed: Vec<(u64, String)>,
}

impl Totals {
    fn add(&mut self, plan: &Plan, outcome: Outcome) {
        let seed = plan.seed;
        for (kind, count) in outcome.done {
            *self.done.entry(kind).or_default() += count;
        }
        for (check, count) in outcome.checks {
            *self.checks.entry(check).or_default() += count;
        }
        self.delivered += outcome.delivered;
        self.simulated += outcome.simulated;
        self.longest_stall = self.longest_stall.max((outcome.longest_stall, seed));
        if let Some(violation) = outcome.violation {
            println!("seed {seed} FAILED {violation}");
            println!("  replay: {}", plan.replay_command(&[]));
            println!("  shrink: {}", plan.replay_command(&["--shrink"]));
            self.failed.push((seed, violation));
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.fingerprints {
        return print_fingerprints(&arguments);
    }
    if arguments.handlers {
        return trials(&arguments, "handlers", run_handlers);
    }
    if arguments.incidents {
        return trials(&arguments, "incidents", run_incidents);
    }
    if arguments.pattern_jobs {
        return trials(&arguments, "pattern jobs", run_pattern_jobs);
    }
    if arguments.catch_up {
        return trials(&arguments, "backlogs", run_catch_up);
    }
    if arguments.progress {
        return progress(&arguments);
    }
    if let Err(error) = arguments.drawn(arguments.from).check() {
        return refuse(&error);
    }
    if arguments.lost_tails {
        let run = |seed| run_lost_tails(seed, arguments.wire_version, arguments.cooperative, arguments.seed.is_some());
        return trials(&arguments, "lost tails", run);
    }
    let one = match (&arguments.plan, arguments.seed) {
        (Some(path), _) => {
            let text = match std::fs::read_to_string(path) {
                Ok(text) => text,
                Err(error) => return refuse(&format!("{}: {error}", path.display())),
            };
            let plan = serde_json::from_str(&text).map_err(|error| error.to_string());
            match plan.and_then(|plan: Plan| plan.check().map(|()| plan)) {
                Ok(plan) => Some(plan),
                Err(error) => return refuse(&format!("{} is not a valid plan: {error}", path.display())),
            }
        }
        (None, Some(seed)) => Some(arguments.drawn(seed)),
        (None, None) => None,
    };
    match one {
        Some(plan) => replay(plan, arguments.shrink),
        None if arguments.shrink => refuse("--shrink needs a failing --seed N or --plan FILE"),
        None => many(&arguments),
    }
}

fn print_fingerprints(arguments: &Arguments) -> ExitCode {
    if let Err(error) = arguments.drawn(arguments.from).check() {
        return refuse(&error);
    }
    for seed in arguments.from..arguments.from.saturating_add(arguments.seeds) {
        let (has_passed, fingerprint) = fingerprinted(|| arguments.passes(seed));
        let remark = if has_passed { "" } else { " FAILED" };
        println!("seed {seed} {fingerprint:016x}{remark}");
    }
    ExitCode::SUCCESS
}

fn trials(arguments: &Arguments, name: &str, run: impl Fn(u64) -> HandlerOutcome) -> ExitCode {
    let (from, count) = arguments.seed.map_or((arguments.from, arguments.seeds), |seed| (seed, 1));
    let (seeds, mut totals, mut violations) = (from..from.saturating_add(count), BTreeMap::<_, u64>::new(), 0);
    for seed in seeds.clone() {
        match run(seed) {
            Ok(counts) => counts.into_iter().for_each(|(kind, count)| *totals.entry(kind).or_default() += count),
            Err(violation) => {
                println!("seed {seed} FAILED {violation}");
                violations += 1;
                if !arguments.keep_going {
                    return ExitCode::FAILURE;
                }
            }
        }
    }
    totals.iter().for_each(|(kind, count)| println!("  {count:>9} {kind}"));
    println!("seeds {seeds:?} with {name}: {violations} violations");
    if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn progress(arguments: &Arguments) -> ExitCode {
    let (from, count) = arguments.seed.map_or((arguments.from, arguments.seeds), |seed| (seed, 1));
    let (seeds, began) = (from..from.saturating_add(count), Instant::now());
    let (mut events, mut faults) = (BTreeMap::<_, u64>::new(), BTreeMap::<_, u64>::new());
    for seed in seeds.clone() {
        let outcome = run_progress(seed, arguments.seed.is_some());
        outcome.trace.iter().for_each(|line| eprintln!("{line}"));
        for (kind, count) in outcome.counts {
            *events.entry(kind).or_default() += count;
        }
        for violation in outcome.violations {
            println!("seed {seed} FAILED {violation}");
            *faults.entry(violation.fault).or_default() += 1;
        }
        if !faults.is_empty() && !arguments.keep_going {
            return ExitCode::FAILURE;
        }
    }
    events.iter().for_each(|(kind, count)| println!("  {count:>9} {kind}"));
    faults.iter().for_each(|(fault, count)| println!("  {count:>9} seeds with {fault:?}"));
    let (seconds, violations) = (began.elapsed().as_secs(), faults.values().sum::<u64>());
    println!("seeds {seeds:?} against the progress model, {seconds} s: {violations} violations");
    if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn refuse(why: &str) -> ExitCode {
    eprintln!("{why}");
    ExitCode::from(2)
}

/// Runs and traces one plan. Standard output has only the plan, so that it can be saved.
fn replay(mut plan: Plan, smaller: bool) -> ExitCode {
    if smaller {
        if run(&plan, false).violation.is_none() {
            return refuse(&format!("seed {} has no violation: there is nothing to shrink", plan.seed));
        }
        plan = shrink(&plan);
    }
    let (outcome, fingerprint) = fingerprinted(|| run(&plan, true));
    outcome.trace.iter().for_each(|line| eprintln!("{line}"));
    match plan.to_json() {
        Ok(text) => println!("{text}"),
        Err(error) => return refuse(&format!("the plan can't be written: {error}")),
    }
    eprintln!("fingerprint {fingerprint:016x}, {:?} simulated", outcome.simulated);
    match outcome.violation {
        Some(violation) => {
            eprintln!("seed {} FAILED {violation}", plan.seed);
            ExitCode::FAILURE
        }
        None => {
            eprintln!("seed {}: no violation", plan.seed);
            ExitCode::SUCCESS
        }
    }
}

fn many(arguments: &Arguments) -> ExitCode {
    let began = Instant::now();
    let (next, stop) = (AtomicU64::new(arguments.from), AtomicBool::new(false));
    let end = arguments.from.saturating_add(arguments.seeds);
    let totals = Mutex::new(Totals::default());
    let cores = || std::thread::available_parallelism().map_or(1, Into::into);
    let jobs = arguments.jobs.map_or_else(cores, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        return;
                    }
                    let plan = arguments.drawn(seed);
                    let outcome = run(&plan, false);
                    if outcome.violation.is_some() && !arguments.keep_going {
                        stop.store(true, Ordering::Relaxed);
                    }
                    let mut totals = totals.lock().expect("the lock is not poisoned");
                    totals.add(&plan, outcome);
                }
            });
        }
    });
    let totals = totals.into_inner().expect("the lock is not poisoned");
    report(&totals, arguments, began.elapsed())
}

fn report(totals: &Totals, arguments: &Arguments, took: Duration) -> ExitCode {
    println!("done:");
    totals.done.iter().for_each(|(kind, count)| println!("  {count:>9} {kind}"));
    println!("invariants checked:");
    totals.checks.iter().for_each(|(check, count)| println!("  {count:>9} {check}"));
    let (silence, seed) = totals.longest_stall;
    println!("longest stall: {:.1} s, seed {seed}", silence.as_secs_f64());
    let (from, seeds) = (arguments.from, arguments.seeds);
    println!(
        "seeds {from}..{} on wire version {}: {} records delivered in {:.1} simulated hours, {:.0} s; {} violations",
        from.saturating_add(seeds),
        arguments.wire_version,
        totals.delivered,
        totals.simulated.as_secs_f64() / 3_600.0,
        took.as_secs_f64(),
        totals.failed.len()
    );
    if totals.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
