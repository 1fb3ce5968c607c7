//! What joins the engine's threads to JavaScript's: one environment's promises, and how its errors are made.
//!
//! Each worker thread loads the addon for itself, and has its own of these.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_bindings_common::{guard, guard_awaited, runtime};
use cursus_consumer::{Error, Result};
use futures_util::future::{Either, select};
use napi::bindgen_prelude::{FnArgs, Function, FunctionRef, Unknown};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Env, Status};
use napi_derive::napi;
use tokio::sync::oneshot;

use crate::errors::OrThrow;
use crate::plain::Plain;

/// A promise's number, whether it was kept, and with what.
type Settled = (f64, std::result::Result<Plain, Plain>);

/// Calls the package from any thread. It doesn't keep the process alive: the package knows what is worth that.
type Settle = ThreadsafeFunction<Settled, (), FnArgs<(f64, bool, Plain)>, Status, false, true>;

struct Hooks {
    error: FunctionRef<Plain, Unknown<'static>>,
    settle: Arc<Settle>,
}

/// Gives the package's part, before anything else is called: `error` makes an error of its description, and `settle` is told
/// what came of a promise, by the number that the call gave.
#[napi(ts_args_type = "error: (described: any) => Error, settle: (promise: number, kept: boolean, value: any) => void")]
pub fn connect(
    env: &Env,
    error: Function<'_, Plain, Unknown<'static>>,
    settle: Function<'_, FnArgs<(f64, bool, Plain)>, ()>,
) -> napi::Result<()> {
    let settle =
        settle.build_threadsafe_function::<Settled>().weak::<true>().callee_handled::<false>().build_callback(
            |call| {
                let (promise, outcome) = call.value;
                let kept = outcome.is_ok();
                Ok(FnArgs::from((promise, kept, outcome.unwrap_or_else(|error| error))))
            },
        )?;
    let hooks = Hooks { error: error.create_ref()?, settle: Arc::new(settle) };
    env.set_instance_data(hooks, (), |_| ())
}

fn hooks(env: &Env) -> napi::Result<&'static mut Hooks> {
    let missing = || napi::Error::from_reason("the addon is used without its package");
    env.get_instance_data::<Hooks>()?.ok_or_else(missing)
}

/// The package's error of a description.
pub(crate) fn error(env: &Env, described: Plain) -> napi::Result<napi::Error> {
    Ok(hooks(env)?.error.borrow_back(env)?.call(described)?.into())
}

/// Calls what doesn't wait. A panic is an error like any other.
#[inline]
pub(crate) fn enter<T>(env: &Env, run: impl FnOnce() -> Result<T>) -> napi::Result<T> {
    guard(run).or_throw(env)
}

/// Runs this on the engine's runtime, and gives the number of the promise that is settled by it.
pub(crate) fn promise<T, E>(
    env: &Env,
    future: impl Future<Output = std::result::Result<T, E>> + Send + 'static,
) -> napi::Result<f64>
where
    T: Into<Plain> + Send + 'static,
    E: From<Error> + Into<Plain> + Send + 'static,
{
    // A number that JavaScript has too, and that no process comes to the end of.
    static LAST: AtomicU64 = AtomicU64::new(0);
    let promise = LAST.fetch_add(1, Ordering::Relaxed);
    let settle = Arc::clone(&hooks(env)?.settle);
    let runtime = runtime::handle().or_throw(env)?;
    let (cancel, cancelled) = oneshot::channel();
    running().insert(promise, cancel);
    runtime.spawn(async move {
        // `select` polls the future first, so even a `start` that is cancelled at once starts the consumer.
        let future = pin!(guard_awaited(future));
        let Either::Left((outcome, _)) = select(future, cancelled).await else { return };
        running().remove(&promise);
        let outcome = outcome.map(Into::into).map_err(Into::into);
        // An environment that is gone has nobody to tell.
        settle.call((promise as f64, outcome), ThreadsafeFunctionCallMode::NonBlocking);
    });
    Ok(promise as f64)
}

/// The unsettled promises. Dropping a sender cancels its future.
fn running() -> MutexGuard<'static, BTreeMap<u64, oneshot::Sender<()>>> {
    static RUNNING: Mutex<BTreeMap<u64, oneshot::Sender<()>>> = Mutex::new(BTreeMap::new());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Drops the future of a promise that is no longer awaited.
#[napi]
pub fn cancel(promise: f64) {
    running().remove(&(promise as u64));
}
