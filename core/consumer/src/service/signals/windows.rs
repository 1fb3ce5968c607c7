//! The console's events.

use std::{io, process};

use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

use crate::StopSignal;

/// The exit status that the console's default handler uses.
const STATUS_CONTROL_C_EXIT: u32 = 0xC000_013A;

pub(super) struct Signals {
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

impl Signals {
    pub(super) fn install() -> io::Result<Self> {
        Ok(Self {
            ctrl_c: windows::ctrl_c()?,
            ctrl_break: windows::ctrl_break()?,
            close: windows::ctrl_close()?,
            shutdown: windows::ctrl_shutdown()?,
        })
    }

    pub(super) async fn next(&mut self) -> StopSignal {
        tokio::select! {
            _ = self.ctrl_c.recv() => StopSignal::Interrupt,
            _ = self.ctrl_break.recv() => StopSignal::Interrupt,
            _ = self.close.recv() => StopSignal::Terminate,
            _ = self.shutdown.recv() => StopSignal::Terminate,
        }
    }

    pub(super) fn act_as_before(&self, _signal: StopSignal) {
        process::exit(STATUS_CONTROL_C_EXIT.cast_signed());
    }
}

/// Windows sends an event to the console's processes in no particular order, so an early look would prove nothing.
pub(super) fn arrived_signal() -> Option<StopSignal> {
    None
}

pub(super) fn forget_arrival() {}
