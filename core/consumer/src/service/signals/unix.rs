//! SIGINT and SIGTERM.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, LazyLock};
use std::{fs, io, process};

use nix::sys::signal::{SIGINT, SIGTERM, SigSet, SigmaskHow};
use signal_hook::low_level::emulate_default_handler;
use tokio::signal::unix::{self, SignalKind};

use crate::StopSignal;

/// The number of a signal that the listener has yet to act on, or 0. The signal handler itself sets it.
static ARRIVED: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

pub(super) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// The signals that did not end the process before ours were installed. Bit 0 is signal 1.
    survived: u64,
}

impl Signals {
    pub(super) fn install() -> io::Result<Self> {
        let survived = survived_signals();
        for number in [SIGINT as i32, SIGTERM as i32] {
            signal_hook::flag::register_usize(number, Arc::clone(&ARRIVED), number as usize)?;
        }
        let interrupt = unix::signal(SignalKind::interrupt())?;
        let terminate = unix::signal(SignalKind::terminate())?;
        Ok(Self { interrupt, terminate, survived })
    }

    pub(super) async fn next(&mut self) -> StopSignal {
        tokio::select! {
            _ = self.interrupt.recv() => StopSignal::Interrupt,
            _ = self.terminate.recv() => StopSignal::Terminate,
        }
    }

    /// Ends the process if the signal did so before. Tokio has already called any earlier handler.
    pub(super) fn act_as_before(&self, signal: StopSignal) {
        let number = signal.number();
        let bit = 1 << (number - 1);
        if self.survived & bit == 0 {
            // This fails only for an unknown signal.
            let _ = emulate_default_handler(number);
        }
    }
}

/// Returns a signal that was sent to the process since [`forget_arrival`].
pub(super) fn arrived_signal() -> Option<StopSignal> {
    // The thread that the kernel chose for the signal may be waiting for a CPU. Unblocking it delivers it here instead.
    if let Ok(mask) = SigSet::from_iter([SIGINT, SIGTERM]).thread_swap_mask(SigmaskHow::SIG_BLOCK) {
        let _ = mask.thread_set_mask();
    }
    StopSignal::from_number(ARRIVED.load(SeqCst) as i32)
}

pub(super) fn forget_arrival() {
    ARRIVED.store(0, SeqCst);
}

/// Returns the mask of the signals that are handled or ignored. Only Linux tells that without `unsafe` code.
fn survived_signals() -> u64 {
    // The kernel takes no default action for the first process of a container.
    if process::id() == 1 {
        return u64::MAX;
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mut mask = 0;
    for line in status.lines() {
        if let Some(("SigIgn" | "SigCgt", digits)) = line.split_once(':') {
            mask |= u64::from_str_radix(digits.trim(), 16).unwrap_or(0);
        }
    }
    mask
}
