//! Safe wrappers for the pointers that cross the C boundary. This crate contains all unsafe code of the C libraries.
//!
//! The wrappers appear in the signatures of exported functions, where C sees plain pointers. Each encodes the header's
//! contract: the pointer is NULL or valid for the duration of the call. Other crates cannot build one from a raw
//! pointer, or a [`Count`] from a number, so the compiler checks the function bodies.
//!
//! A pointer to a single object is an `Option<&T>`, and an object that C owns is a `Box<T>`.

#![allow(non_camel_case_types)]

use std::borrow::Cow;
use std::ffi::{CStr, CString, c_char, c_void};
use std::marker::PhantomData;

use cursus_consumer::{Error, ErrorKind, Result};

fn invalid<T>(message: String) -> Result<T> {
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Returns the error for a required argument that is NULL.
fn null<T>(name: &str) -> Result<T> {
    invalid(format!("{name} is NULL"))
}

/// A `const char *`: NULL, or a NUL-terminated string that does not change during the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Text<'a>(*const c_char, PhantomData<&'a c_char>);

impl<'a> Text<'a> {
    /// Borrows a string to return to C. The string must live as long as the C header documents for that function.
    pub fn new(text: &'a CStr) -> Self {
        Self(text.as_ptr(), PhantomData)
    }

    /// NULL.
    pub const NULL: Self = Self(std::ptr::null(), PhantomData);

    /// Returns the string, or an error if it is NULL or not UTF-8.
    pub fn required(self, name: &str) -> Result<&'a str> {
        self.optional(name)?.map_or_else(|| null(name), Ok)
    }

    /// Returns the string, `None` if it is NULL, or an error if it is not UTF-8.
    pub fn optional(self, name: &str) -> Result<Option<&'a str>> {
        let Some(text) = self.get() else { return Ok(None) };
        match text.to_str() {
            Ok(text) => Ok(Some(text)),
            Err(_) => invalid(format!("{name} is not UTF-8: {}", text.to_string_lossy())),
        }
    }

    /// Returns the string with invalid UTF-8 replaced, or `None` if it is NULL.
    pub fn lossy(self) -> Option<Cow<'a, str>> {
        self.get().map(CStr::to_string_lossy)
    }

    fn get(self) -> Option<&'a CStr> {
        // SAFETY: the C caller guarantees that a non-null pointer is a NUL-terminated string that does not change
        // during the call.
        (!self.0.is_null()).then(|| unsafe { CStr::from_ptr(self.0) })
    }
}

// SAFETY: this is equivalent to a shared reference to immutable data.
unsafe impl Send for Text<'_> {}
// SAFETY: as for `Send`.
unsafe impl Sync for Text<'_> {}

/// A byte string. It is not NUL-terminated.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cursus_bytes_t {
    /// Points to the bytes. Never NULL, even if there are none.
    pub data: *const u8,
    /// The number of bytes.
    pub length: usize,
}

impl From<&[u8]> for cursus_bytes_t {
    /// Borrows bytes to return to C. They must live as long as the C header documents for that field or function.
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        Self { data: bytes.as_ptr(), length: bytes.len() }
    }
}

// SAFETY: Rust never dereferences the pointer, and the bytes are immutable.
unsafe impl Send for cursus_bytes_t {}
// SAFETY: as for `Send`.
unsafe impl Sync for cursus_bytes_t {}

/// The `size_t` with which C gives the length of an [`Array`].
///
/// A signature or a struct pairs the two by giving them the same lifetime, which it must not give to another count.
/// The lifetime is invariant, so the compiler rejects the count of any other array.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Count<'a>(usize, PhantomData<fn(&'a ()) -> &'a ()>);

impl Count<'_> {
    /// Returns 0, which is safe for any array.
    pub fn zero() -> Self {
        Self(0, PhantomData)
    }

    /// Returns true if the count is 0.
    pub fn is_zero(self) -> bool {
        self.0 == 0
    }
}

/// An array argument that does not change during the call. It may be NULL if its [`Count`] is 0.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Array<'a, T>(*const T, PhantomData<(&'a T, Count<'a>)>);

// SAFETY: this is equivalent to a shared reference to immutable data.
unsafe impl<T: Sync> Send for Array<'_, T> {}
// SAFETY: as for `Send`.
unsafe impl<T: Sync> Sync for Array<'_, T> {}

impl<'a, T> Array<'a, T> {
    /// Returns a null pointer.
    pub fn null() -> Self {
        Self(std::ptr::null(), PhantomData)
    }

    /// Returns true if the pointer is null.
    pub fn is_null(self) -> bool {
        self.0.is_null()
    }

    /// Returns the array as a slice of `count` elements, after checking the pointer and the length.
    ///
    /// ```
    /// # use cursus_c_pointers::{Array, Count};
    /// fn read<'k, 'v>(key: Array<'k, u8>, key_length: Count<'k>, value_length: Count<'v>) {
    ///     let _ = key.required(key_length, "key");
    /// }
    /// ```
    ///
    /// The count of another array does not compile:
    ///
    /// ```compile_fail
    /// # use cursus_c_pointers::{Array, Count};
    /// fn read<'k, 'v>(key: Array<'k, u8>, key_length: Count<'k>, value_length: Count<'v>) {
    ///     let _ = key.required(value_length, "key");
    /// }
    /// ```
    pub fn required(self, count: Count<'a>, name: &str) -> Result<&'a [T]> {
        let count = count.0;
        if count == 0 {
            return Ok(&[]);
        }
        if self.0.is_null() {
            return invalid(format!("{name} is NULL, but its count is {count}"));
        }
        let max_count = isize::MAX as usize / size_of::<T>().max(1);
        if !self.0.is_aligned() || count > max_count {
            return invalid(format!("{name} is misaligned or too long: {count} values at {:p}", self.0));
        }
        // SAFETY: the pointer and the size were checked above. The lifetime shows that C passed `count` for this
        // array, and the C caller guarantees that many values, which do not change during the call.
        Ok(unsafe { std::slice::from_raw_parts(self.0, count) })
    }
}

impl<'a> Array<'a, c_void> {
    /// Like [`required`](Self::required), for a `const void *`, which C accepts for text and bytes without a cast.
    pub fn bytes(self, length: Count<'a>, name: &str) -> Result<&'a [u8]> {
        Array::<'a, u8>(self.0.cast(), PhantomData).required(length, name)
    }
}

/// A read-only pointer returned to C. Its target must live as long as the C header documents for that field or
/// function.
#[repr(transparent)]
pub struct Address<T>(*const T);

impl<T> Address<T> {
    /// NULL.
    pub const NULL: Self = Self(std::ptr::null());

    /// Points to the first element, or is NULL for an empty slice.
    pub fn new(all: &[T]) -> Self {
        if all.is_empty() { Self::NULL } else { Self(all.as_ptr()) }
    }
}

impl From<&CStr> for Address<c_char> {
    fn from(text: &CStr) -> Self {
        Self(text.as_ptr())
    }
}

impl<T> Clone for Address<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Address<T> {}

// SAFETY: this is equivalent to a shared reference to immutable data.
unsafe impl<T: Sync> Send for Address<T> {}
// SAFETY: as for `Send`.
unsafe impl<T: Sync> Sync for Address<T> {}

/// An output parameter. Its target may be uninitialized.
#[repr(transparent)]
pub struct Out<'a, T>(*mut T, PhantomData<&'a mut T>);

// SAFETY: this is equivalent to an exclusive reference.
unsafe impl<T: Send> Send for Out<'_, T> {}

impl<'a, T> Out<'a, T> {
    /// Checks that the pointer is non-null and aligned. Call this before doing the work, so that a result such as a
    /// polled batch is not lost because it cannot be written.
    pub fn required(self, name: &str) -> Result<CheckedOut<'a, T>> {
        if self.0.is_null() {
            return null(name);
        }
        if !self.0.is_aligned() {
            return invalid(format!("{name} is misaligned: {:p}", self.0));
        }
        Ok(CheckedOut(self.0, PhantomData))
    }
}

impl<T> Out<'_, T> {
    /// Writes `value` to the output parameter, unless it is `None` or the pointer is null or misaligned. Returns true
    /// if `value` is `Some`, even if it was not written.
    pub fn put_some(self, value: Option<T>) -> bool {
        let Some(value) = value else { return false };
        if let Ok(out) = self.required("") {
            out.put(value);
        }
        true
    }
}

/// An output parameter that is known to be non-null and aligned.
pub struct CheckedOut<'a, T>(*mut T, PhantomData<&'a mut T>);

// SAFETY: as for `Out`.
unsafe impl<T: Send> Send for CheckedOut<'_, T> {}

/// A type that can represent a null pointer.
pub trait Nullable {
    /// NULL.
    const NULL: Self;
}

/// An owned object that is returned to C, with `None` as NULL. `T` must be `Send`, because C may pass the object to
/// another thread.
impl<T: Send> Nullable for Option<Box<T>> {
    const NULL: Self = None;
}

impl<'a, T: Nullable> Out<'a, T> {
    /// Checks the pointer and writes NULL to it, so that a failed call leaves no stale pointer to use or free.
    pub fn cleared(self, name: &str) -> Result<CheckedOut<'a, T>> {
        let out = self.required(name)?;
        CheckedOut(out.0, PhantomData).put(T::NULL);
        Ok(out)
    }
}

impl<T> CheckedOut<'_, T> {
    /// Writes the value.
    pub fn put(self, value: T) {
        // SAFETY: the pointer is non-null and aligned, and the C caller guarantees exclusive access to it during the
        // call. The old value is not read.
        unsafe { self.0.write(value) }
    }
}

/// A null check for object arguments. It requires `Sync`, because C may share an object between threads.
pub trait Required<'a, T> {
    /// Returns the object, or an error that names the NULL argument.
    fn required(self, name: &str) -> Result<&'a T>;
}

impl<'a, T: Sync> Required<'a, T> for Option<&'a T> {
    fn required(self, name: &str) -> Result<&'a T> {
        self.map_or_else(|| null(name), Ok)
    }
}

/// The opaque `user_data` pointer that is passed back to a callback.
#[repr(transparent)]
#[derive(Clone, Copy, Debug)]
pub struct UserData(*mut c_void);

impl UserData {
    /// Returns a null pointer.
    pub fn null() -> Self {
        Self(std::ptr::null_mut())
    }
}

// SAFETY: Rust never dereferences the pointer. The header documents the threads on which callbacks run.
unsafe impl Send for UserData {}
// SAFETY: as for `Send`.
unsafe impl Sync for UserData {}

/// Converts a string for C, replacing each NUL with the visible symbol U+2400.
pub fn text(text: &str) -> CString {
    CString::new(text.replace('\0', "\u{2400}")).expect("all NULs were replaced")
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::ptr::{null, null_mut};

    use super::*;

    fn message<T>(result: Result<T>) -> String {
        result.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn nothing_else_in_the_c_libraries_is_unsafe() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut read = 0;
        let mut folders = vec![crates.join("consumer/src"), crates.join("embedded/src")];
        while let Some(folder) = folders.pop() {
            for file in fs::read_dir(folder).unwrap() {
                let file = file.unwrap().path();
                if file.is_dir() {
                    folders.push(file);
                    continue;
                }
                let Ok(code) = fs::read_to_string(&file) else { continue };
                // `#[unsafe(no_mangle)]` only exports a function.
                let mut code =
                    code.lines().filter(|line| !line.trim_start().starts_with("//") && *line != "#[unsafe(no_mangle)]");
                assert!(
                    !code.any(|line| line.contains("unsafe")),
                    "{} has unsafe code: move it to this crate",
                    file.display()
                );
                read += 1;
            }
        }
        assert!(read > 20, "only {read} files were checked");
    }

    #[test]
    fn arguments_are_converted_or_rejected_by_name() {
        assert_eq!(Text::new(c"orders").required("topic").unwrap(), "orders");
        assert_eq!(Text::NULL.optional("topic").unwrap(), None);
        assert_eq!(message(Text::NULL.required("topic")), "topic is NULL");
        assert_eq!(message(Text::new(c"a\xff").required("topic")), "topic is not UTF-8: a\u{fffd}");

        let numbers = [7_u32, 8];
        let array = |first: *const u32| Array(first, PhantomData);
        let count = |count: usize| Count(count, PhantomData);
        assert_eq!(array(numbers.as_ptr()).required(count(2), "numbers").unwrap(), numbers);
        assert!(array(null()).required(Count::zero(), "numbers").unwrap().is_empty());
        assert_eq!(message(array(null()).required(count(3), "numbers")), "numbers is NULL, but its count is 3");
        for (first, length) in [(numbers.as_ptr().wrapping_byte_add(1), 1), (numbers.as_ptr(), usize::MAX)] {
            let result = array(first).required(count(length), "numbers");
            assert!(message(result).starts_with("numbers is misaligned or too long"));
        }
    }

    #[test]
    fn output_parameters_are_cleared_then_written() {
        let (mut number, mut object) = (0, std::mem::ManuallyDrop::new(Some(Box::new(7))));
        Out(&raw mut number, PhantomData).required("number").unwrap().put(9);
        assert_eq!(number, 9);
        let out = Out::<Option<Box<i32>>>((&raw mut object).cast(), PhantomData).cleared("object").unwrap();
        assert!(object.is_none());
        out.put(Some(Box::new(8)));
        assert_eq!(std::mem::ManuallyDrop::into_inner(object).as_deref(), Some(&8));
        assert_eq!(message(Out::<u8>(null_mut(), PhantomData).required("number")), "number is NULL");
        assert!(!Out(&raw mut number, PhantomData).put_some(None) && Out(null_mut(), PhantomData).put_some(Some(1)));
    }

    #[test]
    fn embedded_nul_does_not_truncate_a_string() {
        assert_eq!(text("a\0b").to_str().unwrap(), "a\u{2400}b");
    }
}
