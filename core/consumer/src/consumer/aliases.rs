//! Deprecated names of public methods and types. They keep working, and are hidden from the reference.
//!
//! With `since = "TBD"`, rustc reports a use only under the opt-in lint `deprecated_in_future`. A version there would break the
//! programs that deny warnings.

use std::time::Duration;

use super::driver::{Driver, IteratorState, Poll, WaitGuard};
use super::{Commit, Consumer};
use crate::batch::{Batch, Record, RecordView};
use crate::error::Result;

/// An alias of [`RecordView`].
#[deprecated(since = "TBD", note = "use `RecordView`")]
#[doc(hidden)]
pub type RecordRef<'a> = RecordView<'a>;

macro_rules! aliases {
    ($(#[note = $note:literal] $type:ident::$old:ident = $new:ident($($argument:ident: $kind:ty),*)
        $(-> $output:ty)?;)*) => {
        $(impl $type {
            #[doc = concat!("An alias of [`Self::", stringify!($new), "`].")]
            #[deprecated(since = "TBD", note = $note)]
            #[doc(hidden)]
            #[inline]
            pub fn $old(&self, $($argument: $kind),*) $(-> $output)? {
                self.$new($($argument),*)
            }
        })*
    };
}

aliases! {
    #[note = "use `start_nowait`"]
    Consumer::begin = start_nowait() -> Result<()>;
    #[note = "use `commit_async`"]
    Consumer::begin_commit = commit_async(what: Commit<'_>, timeout: Option<Duration>)
        -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>>;
    #[note = "use `begin_wait`"]
    Driver::attend = begin_wait() -> WaitGuard;
    #[note = "use `advance`"]
    Driver::go_on = advance(iteration: &IteratorState);
    #[note = "use `end_iteration`"]
    Driver::leave = end_iteration(iteration: &IteratorState);
    #[note = "use `requeue`"]
    Driver::give_back = requeue(batch: &Batch);
    #[note = "use `requeue_record`"]
    Driver::give_back_record = requeue_record(record: &Record);
    #[note = "use `try_next`"]
    Poll::take = try_next() -> Result<Option<Batch>>;
}
