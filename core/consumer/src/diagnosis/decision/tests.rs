//! The causes that depend on the CPU and the event loop, which a simulation does not have.

use super::*;
use crate::diagnosis::sample::RunSample;
use crate::handler::{Ordering, Pings};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Machine {
    used: f64,
    awaited: f64,
    /// The cores that child processes use, and how many of them are ready to run.
    children: (f64, f64),
    cores: f64,
    has_quota: bool,
    is_single_threaded: bool,
    /// The share of the event loop's pings that are delayed, in tenths.
    loop_load: u32,
}

const NATIVE: Machine = Machine {
    used: 0.05,
    awaited: 0.0,
    children: (0.0, 0.0),
    cores: 8.0,
    has_quota: false,
    is_single_threaded: false,
    loop_load: 0,
};
const PYTHON: Machine = Machine { is_single_threaded: true, ..NATIVE };

fn sample(obstacle: Obstacle, machine: Machine) -> Sample {
    let Machine { cores, has_quota, is_single_threaded, .. } = machine;
    let totals = Totals {
        time: SECOND,
        cpu_time: SECOND,
        cpu_used: SECOND.mul_f64(machine.used),
        cpu_waited: SECOND.mul_f64(machine.awaited),
        children_used: SECOND.mul_f64(machine.children.0),
        children_runnable: SECOND.mul_f64(machine.children.1),
        pings: Pings { sent: 10, delayed: machine.loop_load, waited: Duration::ZERO },
        ..Totals::default()
    };
    Sample {
        totals,
        delay: 10 * SECOND,
        held: vec![Held { records: 100, ..Held::new(obstacle, false) }],
        cpu_limit: Some(CpuLimit { cores, has_quota, is_single_threaded, includes_children: true }),
        ..Sample::default()
    }
}

fn cause(obstacle: Obstacle, machine: Machine, previous: Option<Bottleneck>) -> Option<Bottleneck> {
    decide(&vec![sample(obstacle, machine); WINDOW], previous).map(|decision| decision.bottleneck)
}

#[test]
fn busy_slots_are_explained_by_the_cpu_or_the_event_loop() {
    use Bottleneck::{Concurrency, Cpu, EventLoop, Unknown};
    let table = [
        ("Python threads that wait", PYTHON, Concurrency),
        ("Python threads that compute", Machine { used: 1.0, ..PYTHON }, Cpu),
        ("the same on a busy machine", Machine { used: 0.4, awaited: 0.7, ..PYTHON }, Cpu),
        ("waiting threads on a busy machine", Machine { used: 0.1, awaited: 3.0, ..PYTHON }, Concurrency),
        ("either on an overloaded machine", Machine { used: 0.25, awaited: 3.0, ..PYTHON }, Unknown),
        ("Python threads that release the GIL", Machine { used: 3.0, ..PYTHON }, Concurrency),
        ("native threads with cores to spare", Machine { used: 1.0, ..NATIVE }, Concurrency),
        ("native threads on every core", Machine { used: 7.5, ..NATIVE }, Cpu),
        ("subprocesses on every core", Machine { children: (7.6, 16.0), ..PYTHON }, Cpu),
        ("the same on a busy machine", Machine { children: (4.0, 16.0), ..PYTHON }, Cpu),
        ("subprocesses that leave cores to spare", Machine { children: (2.0, 2.0), ..PYTHON }, Concurrency),
        ("a small quota", Machine { used: 0.1, awaited: 0.9, cores: 0.1, has_quota: true, ..NATIVE }, Cpu),
        ("a quota to spare", Machine { used: 0.15, awaited: 0.3, cores: 0.5, has_quota: true, ..NATIVE }, Concurrency),
        ("a blocked event loop", Machine { loop_load: 10, ..NATIVE }, EventLoop),
        ("an event loop that computes", Machine { used: 1.0, loop_load: 10, ..NATIVE }, Cpu),
        ("the same in a quota", Machine { used: 0.5, cores: 0.5, has_quota: true, loop_load: 10, ..NATIVE }, Cpu),
        ("an event loop that is half idle", Machine { used: 0.5, loop_load: 5, ..PYTHON }, Concurrency),
    ];
    for (name, machine, expected) in table {
        assert_eq!(cause(Obstacle::Slots, machine, None), Some(expected), "{name}");
    }
}

#[test]
fn a_computing_loop_is_advised_to_use_run_only_if_that_gives_it_more_cores() {
    assert_eq!(cause(Obstacle::Loop, Machine { used: 1.0, ..NATIVE }, None), Some(Bottleneck::Application));
    assert_eq!(cause(Obstacle::Loop, Machine { used: 1.0, ..PYTHON }, None), Some(Bottleneck::Cpu));
}

fn run_on(executor: Executor) -> RunSample {
    RunSample {
        is_sequential_by_default: false,
        executor,
        ordering: Ordering::Key,
        concurrency: 2,
        busy_slots: 2,
        has_batches: false,
        has_timeout: false,
        can_give_up: false,
        max_pending: 10_000,
        rate_limit: None,
        waits: None,
    }
}

#[test]
fn an_event_loop_that_only_waits_for_a_core_is_not_blocked() {
    let crowded = Machine { awaited: 1.0, loop_load: 10, ..NATIVE };
    for (answer_ms, expected) in [(15, Bottleneck::Ordering), (90, Bottleneck::EventLoop)] {
        let mut sample = Sample { run: Some(run_on(Executor::EventLoop)), ..sample(Obstacle::Order, crowded) };
        sample.totals.cpu_turns = 200;
        sample.totals.pings.waited = 10 * Duration::from_millis(answer_ms);
        assert_eq!(decide(&vec![sample; WINDOW], None).map(|decision| decision.bottleneck), Some(expected));
    }
}

#[test]
fn only_their_own_cpu_explains_busy_worker_processes() {
    let run = run_on(Executor::Processes);
    let table = [
        (Machine { used: 1.0, ..PYTHON }, Bottleneck::Concurrency),
        (Machine { used: 0.5, awaited: 1.5, cores: 2.0, ..PYTHON }, Bottleneck::Concurrency),
        (Machine { children: (1.9, 2.0), ..PYTHON }, Bottleneck::Concurrency),
        (Machine { children: (1.9, 2.0), cores: 2.0, ..PYTHON }, Bottleneck::Cpu),
    ];
    for (machine, expected) in table {
        let samples = vec![Sample { run: Some(run), ..sample(Obstacle::Slots, machine) }; WINDOW];
        assert_eq!(decide(&samples, None).map(|decision| decision.bottleneck), Some(expected));
    }
}

#[test]
fn failures_come_before_the_cpu() {
    use Bottleneck::{Cpu, Retries};
    for (failed_calls, failure_seconds, expected) in [(80, 0.1, Retries), (10, 0.8, Retries), (10, 0.1, Cpu)] {
        let mut sample = sample(Obstacle::Slots, Machine { used: 0.4, awaited: 0.7, ..PYTHON });
        let failure_time = SECOND.mul_f64(failure_seconds);
        sample.totals += Totals { calls: 100, call_seconds: 1.0, failed_calls, failure_time, ..Totals::default() };
        assert_eq!(decide(&vec![sample; WINDOW], None).map(|decision| decision.bottleneck), Some(expected));
    }
}

#[test]
fn quick_refusals_of_most_calls_are_no_reason_for_more_slots() {
    let mut sample = sample(Obstacle::Slots, PYTHON);
    sample.totals += Totals { calls: 100, call_seconds: 1.0, failed_calls: 80, ..Totals::default() };
    assert_eq!(decide(&vec![sample; WINDOW], None).map(|decision| decision.bottleneck), Some(Bottleneck::Retries));
}

#[test]
fn the_cpu_does_not_explain_a_wait_or_a_pause() {
    let busy = Machine { used: 1.0, ..PYTHON };
    assert_eq!(cause(Obstacle::Wait, busy, None), Some(Bottleneck::Waiting));
    assert_eq!(cause(Obstacle::Pause, busy, None), Some(Bottleneck::Paused));
}

#[test]
fn a_use_near_the_threshold_keeps_the_previous_cause() {
    for previous in [Bottleneck::Cpu, Bottleneck::Concurrency] {
        assert_eq!(cause(Obstacle::Slots, Machine { used: 0.8, ..PYTHON }, Some(previous)), Some(previous));
    }
}

#[test]
fn calls_that_do_not_start_without_a_known_reason_are_unknown() {
    assert_eq!(cause(Obstacle::Start, NATIVE, None), Some(Bottleneck::Unknown));
}
