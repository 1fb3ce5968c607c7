//! The command as an executable of its own.

use std::fs;
use std::process::ExitCode;

use cursus_command::{Host, Signals, Stdout};

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let stdout = if stdout::was_closed() { Stdout::Closed } else { Stdout::Open };
    let signals = if ignores_interrupts() { Signals::TerminationOnly } else { Signals::Both };
    cursus_command::run(&words, Host { stdout, signals }).into()
}

/// Only Linux tells this without `unsafe` code.
fn ignores_interrupts() -> bool {
    const SIGINT_BIT: u128 = 1 << 1;

    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let digits = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or_default();
    u128::from_str_radix(digits.trim(), 16).is_ok_and(|ignored| ignored & SIGINT_BIT != 0)
}

#[cfg(unix)]
mod stdout {
    use std::sync::atomic::{AtomicBool, Ordering};

    static WAS_CLOSED: AtomicBool = AtomicBool::new(false);

    // Before `main`, Rust's runtime opens the null device in place of a closed stream. The marker is there because code
    // that runs this early cannot rely on that runtime. This only inspects the descriptor and sets a flag.
    ctor::declarative::ctor! {
        #[ctor(unsafe)]
        fn look_before_main() {
            let is_closed = rustix::io::fcntl_getfd(std::io::stdout()).is_err();
            WAS_CLOSED.store(is_closed, Ordering::Relaxed);
        }
    }

    pub(super) fn was_closed() -> bool {
        WAS_CLOSED.load(Ordering::Relaxed)
    }
}

#[cfg(windows)]
mod stdout {
    use std::os::windows::io::AsRawHandle;

    pub(super) fn was_closed() -> bool {
        std::io::stdout().as_raw_handle().is_null()
    }
}
