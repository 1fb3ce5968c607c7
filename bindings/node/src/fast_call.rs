//! Functions that JavaScript calls once per record.
//!
//! A `#[napi]` method checks its receiver's type and tracks borrows, which costs more than all other work on a record.
//! These functions bypass that: they own their state, and exchange only integers.

use std::ffi::c_void;
use std::ptr::{null, null_mut};

use cursus_bindings_common::guard;
use napi::bindgen_prelude::{FromNapiValue, Function};
use napi::{Env, JsError, check_status, sys};

use crate::hooks::js_error;

pub(crate) type FastFunction<'env> = Function<'env, u32, i32>;

/// Wraps a closure in a JavaScript function. An omitted argument is passed as 0, and a panic becomes an exception.
pub(crate) fn fast_function<F: Fn(u32) -> i32 + 'static>(env: &Env, closure: F) -> napi::Result<FastFunction<'_>> {
    let env = env.raw();
    let data = Box::into_raw(Box::new(closure)).cast();
    let mut function = null_mut();
    // SAFETY: `data` points to an `F`, which only the function's finalizer frees. It leaks if one of these calls fails.
    unsafe {
        check_status!(sys::napi_create_function(env, null(), 0, Some(call::<F>), data, &mut function))?;
        check_status!(sys::napi_add_finalizer(env, function, data, Some(finalize::<F>), null_mut(), null_mut()))?;
        Function::from_napi_value(env, function)
    }
}

unsafe extern "C" fn call<F: Fn(u32) -> i32>(env: sys::napi_env, info: sys::napi_callback_info) -> sys::napi_value {
    let mut count = 1;
    let mut value = null_mut();
    let mut data = null_mut();
    let mut argument = 0;
    let mut result = null_mut();

    // SAFETY: Node calls this on the thread that created the function, with its `data`, and never after its finalizer.
    unsafe {
        let status = sys::napi_get_cb_info(env, info, &mut count, &mut value, null_mut(), &mut data);
        if status != sys::Status::napi_ok {
            return result;
        }
        if count > 0 {
            sys::napi_get_value_uint32(env, value, &mut argument);
        }
        match guard(|| Ok((*data.cast::<F>())(argument))) {
            Ok(number) => {
                sys::napi_create_int32(env, number, &mut result);
            }
            Err(error) => JsError::from(js_error(&Env::from_raw(env), error)).throw_into(env),
        }
    }
    result
}

unsafe extern "C" fn finalize<F>(_env: sys::napi_env, data: *mut c_void, _hint: *mut c_void) {
    // SAFETY: `data` is the box from `fast_function`, and Node runs a finalizer once.
    drop(unsafe { Box::from_raw(data.cast::<F>()) });
}
