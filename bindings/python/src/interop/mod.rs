//! The rules for crossing between the engine and the interpreter: the GIL, signals, shutdown, exceptions, logging and
//! the results that asyncio awaits.

pub(crate) mod async_result;
pub(crate) mod background;
pub(crate) mod errors;
pub(crate) mod gil_lock;
pub(crate) mod imported;
pub(crate) mod interpreter;
pub(crate) mod logging;
pub(crate) mod runtime;
pub(crate) mod stacks;
