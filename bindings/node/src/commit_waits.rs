//! Pauses the poll-interval timer while the application awaits a commit.
//!
//! JavaScript reports the start and the end of each wait. A blocked event loop never reports the end, so the pause also
//! ends with the last commit in progress.

use std::sync::Arc;

use cursus_consumer::driver::{PollTimer, PollTimerPause};
use cursus_nonpoison::Mutex;

/// The commits of one consumer, and the application's waits for them.
pub(crate) struct CommitWaits {
    timer: PollTimer,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    commits: usize,
    waits: usize,
    pause: Option<PollTimerPause>,
}

/// Counts a commit as in progress until it is dropped.
pub(crate) struct CommitInProgress(Arc<CommitWaits>);

impl CommitWaits {
    pub(crate) fn new(timer: PollTimer) -> Arc<Self> {
        Arc::new(Self { timer, state: Mutex::default() })
    }

    pub(crate) fn begin_commit(self: &Arc<Self>) -> CommitInProgress {
        self.update(|state| state.commits += 1);
        CommitInProgress(Arc::clone(self))
    }

    pub(crate) fn begin_wait(&self) {
        self.update(|state| state.waits += 1);
    }

    pub(crate) fn end_wait(&self) {
        self.update(|state| state.waits = state.waits.saturating_sub(1));
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        if state.commits > 0 && state.waits > 0 {
            state.pause.get_or_insert_with(|| self.timer.pause());
        } else {
            state.pause = None;
        }
    }
}

impl Drop for CommitInProgress {
    fn drop(&mut self) {
        self.0.update(|state| state.commits -= 1);
    }
}
