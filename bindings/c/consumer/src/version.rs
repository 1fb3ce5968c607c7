//! The library's run-time version.

use std::ffi::CStr;

use cursus_c_pointers::Text;

/// Return the version of the loaded library, such as "0.2.0", as a static string. `CURSUS_VERSION` is the version of
/// the header.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_version() -> Text<'static> {
    const VERSION: &CStr = match CStr::from_bytes_with_nul(concat!(env!("CARGO_PKG_VERSION"), "\0").as_bytes()) {
        Ok(version) => version,
        Err(_) => panic!("the version has a NUL"),
    };
    Text::new(VERSION)
}
