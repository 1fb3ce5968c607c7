//! Earlier names of public methods, kept for compatibility.

use std::time::Duration;

use super::driver::{Driver, FramePart, IteratorState, Poll, WaitGuard};
use super::{Commit, Consumer};
use crate::batch::{Batch, Record};
use crate::error::Result;

macro_rules! aliases {
    ($($type:ident::$old:ident = $new:ident($($argument:ident: $kind:ty),*) $(-> $output:ty)?;)*) => {
        $(impl $type {
            #[doc = concat!("An alias of [`Self::", stringify!($new), "`].")]
            #[allow(clippy::missing_errors_doc)]
            #[inline]
            pub fn $old(&self, $($argument: $kind),*) $(-> $output)? {
                self.$new($($argument),*)
            }
        })*
    };
}

aliases! {
    Consumer::begin = start_nowait() -> Result<()>;
    Consumer::begin_commit = commit_async(what: Commit<'_>, timeout: Option<Duration>)
        -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>>;
    Driver::begin_commit_without = commit_async_except(undelivered: &[FramePart], timeout: Option<Duration>)
        -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>>;
    Driver::attend = begin_wait() -> WaitGuard;
    Driver::go_on = advance(iteration: &IteratorState);
    Driver::leave = end_iteration(iteration: &IteratorState);
    Driver::give_back = requeue(batch: &Batch);
    Driver::give_back_record = requeue_record(record: &Record);
    Poll::take = try_next() -> Result<Option<Batch>>;
}
