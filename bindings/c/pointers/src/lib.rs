//! What C gives and gets. This is all the unsafe code that the C libraries have; who reads it for soundness need read nothing else.
//!
//! The types here stand in the signatures of the exported functions, where C sees plain pointers. Each says in Rust what the header
//! says in words of such a pointer: that it is NULL, or that something is there for as long as the call lasts. No other code can make one,
//! so everything behind a signature is checked by the compiler.
//!
//! Where a function takes one object and nothing more has to be known of its memory, `Option<&T>` says the same, and `Box<T>` is an object
//! that C owns.

#![allow(non_camel_case_types)]

use std::ffi::{CStr, CString, c_char, c_void};
use std::marker::PhantomData;

use cursus_consumer::{Error, ErrorKind, Result};

fn refused<T>(message: String) -> Result<T> {
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// The error of an argument that is NULL and mustn't be.
fn null<T>(name: &str) -> Result<T> {
    refused(format!("{name} is NULL"))
}

/// A text: NULL, or bytes up to a NUL that stay as they are while the call lasts.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Text<'a>(*const c_char, PhantomData<&'a c_char>);

impl<'a> Text<'a> {
    /// A text for C to read. It stays where it is for as long as the header says.
    pub fn of(text: &'a CStr) -> Self {
        Self(text.as_ptr(), PhantomData)
    }

    /// NULL.
    pub const NULL: Self = Self(std::ptr::null(), PhantomData);

    /// The text, which has to be there.
    pub fn given(self, name: &str) -> Result<&'a str> {
        self.optional(name)?.map_or_else(|| null(name), Ok)
    }

    /// The text; nothing for NULL.
    pub fn optional(self, name: &str) -> Result<Option<&'a str>> {
        if self.0.is_null() {
            return Ok(None);
        }
        // SAFETY: it isn't NULL, so C says that bytes up to a NUL are there and that nobody changes them during the call.
        let text = unsafe { CStr::from_ptr(self.0) };
        text.to_str().map(Some).or_else(|_| refused(format!("{name} is not UTF-8: {}", text.to_string_lossy())))
    }
}

// SAFETY: it is as a reference to what it points to, which nobody changes.
unsafe impl Send for Text<'_> {}
// SAFETY: the same.
unsafe impl Sync for Text<'_> {}

/// Bytes. There is no NUL behind them.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cursus_bytes_t {
    /// The first of them. Never NULL.
    pub data: *const u8,
    /// How many there are.
    pub length: usize,
}

impl From<&[u8]> for cursus_bytes_t {
    /// For C to read. They stay where they are for as long as the header says.
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        Self { data: bytes.as_ptr(), length: bytes.len() }
    }
}

// SAFETY: nobody here reads through it, and what C reads doesn't change.
unsafe impl Send for cursus_bytes_t {}
// SAFETY: the same.
unsafe impl Sync for cursus_bytes_t {}

/// The first of so many values that stay as they are while the call lasts; NULL where there are none.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Several<'a, T>(*const T, PhantomData<&'a T>);

// SAFETY: it is as a reference to the values, which nobody changes.
unsafe impl<T: Sync> Send for Several<'_, T> {}
// SAFETY: the same.
unsafe impl<T: Sync> Sync for Several<'_, T> {}

impl<'a, T> Several<'a, T> {
    /// No values.
    pub fn null() -> Self {
        Self(std::ptr::null(), PhantomData)
    }

    /// Whether it is NULL.
    pub fn is_null(self) -> bool {
        self.0.is_null()
    }

    /// All of them.
    pub fn given(self, count: usize, name: &str) -> Result<&'a [T]> {
        if count == 0 {
            return Ok(&[]);
        }
        if self.0.is_null() {
            return refused(format!("{name} is NULL, and there are {count} of them"));
        }
        if !self.0.is_aligned() || count > isize::MAX as usize / size_of::<T>().max(1) {
            return refused(format!("{name} can't be {count} values at {:p}", self.0));
        }
        // SAFETY: C says that so many values are there and that nobody changes them during the call; they fit into memory.
        Ok(unsafe { std::slice::from_raw_parts(self.0, count) })
    }
}

/// The address of something for C to read. It stays there for as long as the header says.
#[repr(transparent)]
pub struct Address<T>(*const T);

impl<T> Address<T> {
    /// NULL.
    pub const NULL: Self = Self(std::ptr::null());

    /// The first of these; NULL where there is none.
    pub fn of(all: &[T]) -> Self {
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

// SAFETY: it is as a reference to what it points to, which nobody changes.
unsafe impl<T: Sync> Send for Address<T> {}
// SAFETY: the same.
unsafe impl<T: Sync> Sync for Address<T> {}

/// Where a function puts what it gives. It may hold anything before.
#[repr(transparent)]
pub struct Out<'a, T>(*mut T, PhantomData<&'a mut T>);

// SAFETY: it is as a reference to a place that nobody else uses.
unsafe impl<T: Send> Send for Out<'_, T> {}

impl<'a, T> Out<'a, T> {
    /// The place, which has to be there. Ask for it before doing anything that would be lost without it.
    pub fn given(self, name: &str) -> Result<Place<'a, T>> {
        if self.0.is_null() {
            return null(name);
        }
        if !self.0.is_aligned() {
            return refused(format!("{name} can't be at {:p}", self.0));
        }
        Ok(Place(self.0, PhantomData))
    }
}

impl<T> Out<'_, T> {
    /// Puts a value there if there is one, and says whether there is. Where nobody wants it, that is all.
    pub fn put_some(self, value: Option<T>) -> bool {
        let is_there = value.is_some();
        if let (Some(value), Ok(place)) = (value, self.given("")) {
            place.put(value);
        }
        is_there
    }
}

/// A place for a value.
pub struct Place<'a, T>(*mut T, PhantomData<&'a mut T>);

// SAFETY: as for `Out`.
unsafe impl<T: Send> Send for Place<'_, T> {}

/// What stands where an object will be put, until it is.
pub trait Nothing {
    /// NULL.
    const NOTHING: Self;
}

/// Whatever C owns may come to another thread.
impl<T: Send> Nothing for Option<Box<T>> {
    const NOTHING: Self = None;
}

impl<'a, T: Nothing> Out<'a, T> {
    /// The place of an object, which has to be there. It is NULL from now on: where the call fails, nothing can be taken for an object, or
    /// freed a second time.
    pub fn emptied(self, name: &str) -> Result<Place<'a, T>> {
        let place = self.given(name)?;
        Place(place.0, PhantomData).put(T::NOTHING);
        Ok(place)
    }
}

impl<T> Place<'_, T> {
    /// Puts it there.
    pub fn put(self, value: T) {
        // SAFETY: it isn't NULL, so C says that there is room for a value, and that nobody else uses it during the call. What was there
        // before isn't read.
        unsafe { self.0.write(value) }
    }
}

/// An object that has to be there. Several threads may use it at once.
pub trait Given<'a, T> {
    /// The object, or an error that names it.
    fn given(self, name: &str) -> Result<&'a T>;
}

impl<'a, T: Sync> Given<'a, T> for Option<&'a T> {
    fn given(self, name: &str) -> Result<&'a T> {
        self.map_or_else(|| null(name), Ok)
    }
}

/// What C wants back with each call of a function of its own. Nobody here looks into it.
#[repr(transparent)]
#[derive(Clone, Copy, Debug)]
pub struct UserData(*mut c_void);

// SAFETY: it is handed back and nothing else. The header says on which threads the function is called.
unsafe impl Send for UserData {}
// SAFETY: the same.
unsafe impl Sync for UserData {}

/// A text for C. What can't stand in one, a NUL, is shown as such.
pub fn text(text: &str) -> CString {
    CString::new(text.replace('\0', "\u{2400}")).expect("there is no NUL left in it")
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
        for folder in ["consumer/src", "consumer/src/generated", "embedded/src"] {
            for file in fs::read_dir(crates.join(folder)).unwrap() {
                let file = file.unwrap().path();
                let Ok(code) = fs::read_to_string(&file) else { continue };
                // That a function has its name in the library is what the libraries are for.
                let mut code =
                    code.lines().filter(|line| !line.trim_start().starts_with("//") && *line != "#[unsafe(no_mangle)]");
                assert!(
                    !code.any(|line| line.contains("unsafe")),
                    "{} has unsafe code: it belongs here",
                    file.display()
                );
                read += 1;
            }
        }
        assert!(read > 20, "there were {read} files");
    }

    #[test]
    fn what_c_gives_is_read_or_refused_by_its_name() {
        assert_eq!(Text::of(c"orders").given("topic").unwrap(), "orders");
        assert_eq!(Text::NULL.optional("topic").unwrap(), None);
        assert_eq!(message(Text::NULL.given("topic")), "topic is NULL");
        assert_eq!(message(Text::of(c"a\xff").given("topic")), "topic is not UTF-8: a\u{fffd}");

        let numbers = [7_u32, 8];
        let several = |first: *const u32| Several(first, PhantomData);
        assert_eq!(several(numbers.as_ptr()).given(2, "numbers").unwrap(), numbers);
        assert!(several(null()).given(0, "numbers").unwrap().is_empty());
        assert_eq!(message(several(null()).given(3, "numbers")), "numbers is NULL, and there are 3 of them");
        for (first, count) in [(numbers.as_ptr().wrapping_byte_add(1), 1), (numbers.as_ptr(), usize::MAX)] {
            assert!(message(several(first).given(count, "numbers")).starts_with("numbers can't be"));
        }
    }

    #[test]
    fn what_is_put_somewhere_is_there_and_an_object_isn_t_before() {
        let (mut number, mut object) = (0, std::mem::ManuallyDrop::new(Some(Box::new(7))));
        Out(&raw mut number, PhantomData).given("number").unwrap().put(9);
        assert_eq!(number, 9);
        let place = Out::<Option<Box<i32>>>((&raw mut object).cast(), PhantomData).emptied("object").unwrap();
        assert!(object.is_none());
        place.put(Some(Box::new(8)));
        assert_eq!(std::mem::ManuallyDrop::into_inner(object).as_deref(), Some(&8));
        assert_eq!(message(Out::<u8>(null_mut(), PhantomData).given("number")), "number is NULL");
        assert!(!Out(&raw mut number, PhantomData).put_some(None) && Out(null_mut(), PhantomData).put_some(Some(1)));
    }

    #[test]
    fn a_nul_in_a_text_doesn_t_end_it() {
        assert_eq!(text("a\0b").to_str().unwrap(), "a\u{2400}b");
    }
}
