//! The bridge from engine threads to JavaScript: resolving or rejecting promises, and constructing errors and buffers.
//!
//! Each worker thread loads the addon separately and registers its own JavaScript callbacks (hooks) for these tasks.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_bindings_common::{Timeout, guard, guard_async, runtime};
use cursus_consumer::{Error, Result};
use cursus_nonpoison::{Mutex, MutexGuard};
use futures_util::future::{BoxFuture, Either, select};
use napi::bindgen_prelude::{BufferSlice, FnArgs, Function, FunctionRef, Unknown};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Env, Status};
use napi_derive::napi;
use tokio::sync::oneshot;

use crate::cleanup::Cleanup;
use crate::errors::error_by_number;
use crate::value::OwnedValue;

enum Settled {
    /// A promise id, and the value to fulfill or reject it with.
    One(f64, std::result::Result<OwnedValue, OwnedValue>),
    /// The promises that are in this list when JavaScript gets to it are fulfilled without a value.
    Fulfilled(Fulfilled),
}

type Fulfilled = Arc<Mutex<Vec<f64>>>;

/// One promise id, or several.
type Promises = napi::Either<f64, Vec<f64>>;

/// The arguments of the `settle` callback.
type SettleArgs = FnArgs<(Promises, bool, OwnedValue)>;

/// The JavaScript callback that resolves or rejects promises, callable from any thread. It is weak, so it does not
/// keep the process alive: the TypeScript layer decides that.
struct Settle {
    callback: ThreadsafeFunction<Settled, (), SettleArgs, Status, false, true>,
    fulfilled: Fulfilled,
}

impl Settle {
    fn call(&self, settled: Settled) {
        // The call fails harmlessly if the JavaScript environment has shut down.
        self.callback.call(settled, ThreadsafeFunctionCallMode::NonBlocking);
    }
}

struct Hooks {
    error: FunctionRef<OwnedValue, Unknown<'static>>,
    settle: Arc<Settle>,
    allocate: FunctionRef<u32, BufferSlice<'static>>,
    cleanup: Cleanup,
}

/// Registers the TypeScript layer's callbacks. Call it before any other function of the addon. `error` builds an error
/// from its description, `settle` receives the result for one or more promise ids, and `allocate` returns a new buffer
/// that shares its memory with no other.
#[napi(ts_args_type = "error: (description: any) => Error, \
                    settle: (promises: number | number[], ok: boolean, value: any) => void, \
                    allocate: (size: number) => Buffer")]
pub fn connect(
    env: &Env,
    error: Function<'_, OwnedValue, Unknown<'static>>,
    settle: Function<'_, SettleArgs, ()>,
    allocate: Function<'_, u32, BufferSlice<'static>>,
) -> napi::Result<()> {
    let builder = settle.build_threadsafe_function::<Settled>().weak::<true>().callee_handled::<false>();
    let callback = builder.build_callback(|call| {
        Ok(FnArgs::from(match call.value {
            Settled::One(promise, Ok(value)) => (Promises::A(promise), true, value),
            Settled::One(promise, Err(error)) => (Promises::A(promise), false, error),
            Settled::Fulfilled(promises) => (Promises::B(take(&mut *promises.lock())), true, OwnedValue::Undefined),
        }))
    })?;

    let hooks = Hooks {
        error: error.create_ref()?,
        settle: Arc::new(Settle { callback, fulfilled: Fulfilled::default() }),
        allocate: allocate.create_ref()?,
        cleanup: Cleanup::new(env)?,
    };
    env.set_instance_data(hooks, (), |_| ())
}

fn hooks(env: &Env) -> napi::Result<&'static mut Hooks> {
    let missing = || napi::Error::from_reason("the addon was loaded directly: import cursus-consumer instead");
    env.get_instance_data::<Hooks>()?.ok_or_else(missing)
}

/// Returns the list of what must close when this thread's JavaScript environment ends.
pub(crate) fn cleanup(env: &Env) -> napi::Result<Cleanup> {
    Ok(hooks(env)?.cleanup.clone())
}

/// Converts an engine error to the matching error class of the package.
pub(crate) fn js_error(env: &Env, error: impl Into<OwnedValue>) -> napi::Error {
    let built = hooks(env).and_then(|hooks| hooks.error.borrow_back(env)?.call(error.into()));
    match built {
        Ok(error) => error.into(),
        Err(failure) => failure,
    }
}

/// Returns a new JavaScript buffer with unspecified contents, all of which the caller must overwrite.
pub(crate) fn allocate(env: &Env, size: usize) -> napi::Result<BufferSlice<'_>> {
    hooks(env)?.allocate.borrow_back(env)?.call(size as u32)
}

/// Runs a non-blocking engine call, converting errors and panics to exceptions.
#[inline]
pub(crate) fn enter<T>(env: &Env, run: impl FnOnce() -> Result<T>) -> napi::Result<T> {
    guard(run).map_err(|error| js_error(env, error))
}

/// Settles one promise, from any thread.
pub(crate) struct Settler {
    pub(crate) promise: u64,
    settle: Arc<Settle>,
}

impl Settler {
    pub(crate) fn new(env: &Env) -> napi::Result<Self> {
        // Promise ids stay far below 2^53, so they are exact as JavaScript numbers.
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let promise = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Ok(Self { promise, settle: Arc::clone(&hooks(env)?.settle) })
    }

    pub(crate) fn settle(self, result: std::result::Result<OwnedValue, OwnedValue>) {
        self.settle.call(Settled::One(self.promise as f64, result));
    }

    /// Fulfills the promise without a value. Promises that are fulfilled while JavaScript is busy share one callback, as
    /// when the coordinator confirms a thousand commits at once.
    pub(crate) fn fulfill(self) {
        let mut promises = self.settle.fulfilled.lock();
        promises.push(self.promise as f64);
        let is_first = promises.len() == 1;
        drop(promises);
        if is_first {
            self.settle.call(Settled::Fulfilled(Arc::clone(&self.settle.fulfilled)));
        }
    }
}

/// Spawns a future on the engine's runtime and returns the id of the promise that receives its result.
pub(crate) fn promise<T, E>(
    env: &Env,
    future: impl Future<Output = std::result::Result<T, E>> + Send + 'static,
) -> napi::Result<f64>
where
    T: Into<OwnedValue> + Send + 'static,
    E: From<Error> + Into<OwnedValue> + Send + 'static,
{
    spawn_promise(env, Box::pin(async { guard_async(future).await.map(Into::into).map_err(Into::into) }))
}

/// The future is boxed so that the task's code is compiled once instead of once per operation.
fn spawn_promise(
    env: &Env,
    future: BoxFuture<'static, std::result::Result<OwnedValue, OwnedValue>>,
) -> napi::Result<f64> {
    let settler = Settler::new(env)?;
    let promise = settler.promise;
    let runtime = runtime::handle().map_err(|error| js_error(env, error))?;

    let (cancel, cancelled) = oneshot::channel();
    running().insert(promise, cancel);
    runtime.spawn(async move {
        // `select` polls `future` before `cancelled`, so the operation always begins. For example, `Consumer.start`
        // starts the consumer even if its signal aborts at once.
        let Either::Left((result, _)) = select(future, cancelled).await else { return };
        running().remove(&promise);
        settler.settle(result);
    });
    Ok(promise as f64)
}

/// The cancellation sender of each pending promise, by promise id. Dropping a sender cancels the promise's future.
fn running() -> MutexGuard<'static, BTreeMap<u64, oneshot::Sender<()>>> {
    static RUNNING: Mutex<BTreeMap<u64, oneshot::Sender<()>>> = Mutex::new(BTreeMap::new());
    RUNNING.lock()
}

/// Drops the future of a promise that is no longer awaited.
#[napi]
pub fn cancel(promise: f64) {
    running().remove(&(promise as u64));
}

/// Returns the id of a promise that resolves after a delay. A test runner's fake timers do not affect it.
#[napi]
pub fn sleep(env: &Env, milliseconds: f64) -> napi::Result<f64> {
    let delay = enter(env, || Timeout::from_milliseconds(milliseconds))?.or_forever();
    promise(env, async move {
        tokio::time::sleep(delay).await;
        Ok::<_, Error>(())
    })
}

/// Throws the error with the given number, or panics if no error has that number. For the package's tests.
#[napi]
pub fn throw_error(env: &Env, number: u32, message: String) -> napi::Result<()> {
    enter(env, || Err(error_by_number(number, message)))
}

/// Like `throw_error`, but rejects a promise.
#[napi]
pub fn reject_error(env: &Env, number: u32, message: String) -> napi::Result<f64> {
    promise(env, async move { Err::<(), _>(error_by_number(number, message)) })
}
