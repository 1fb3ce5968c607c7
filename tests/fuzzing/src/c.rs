//! Fuzzes the string arguments of the C API.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString, c_char, c_void};
use std::ptr::{null, null_mut};

// Links the library.
use cursus_c_as_rust as _;

#[repr(C)]
struct Partition {
    topic: *const c_char,
    partition: u32,
    offset: u64,
}

type Opaque = *mut c_void;

unsafe extern "C" {
    fn cursus_settings_new() -> Opaque;
    fn cursus_settings_set(settings: Opaque, name: *const c_char, value: *const c_char) -> Opaque;
    fn cursus_settings_free(settings: Opaque);
    fn cursus_consumer_new(settings: Opaque, consumer: *mut Opaque) -> Opaque;
    fn cursus_consumer_free(consumer: Opaque);
    fn cursus_consumer_assign(consumer: Opaque, partitions: *const Partition, count: usize) -> Opaque;
    fn cursus_consumer_pause(consumer: Opaque, partitions: *const Partition, count: usize) -> Opaque;
    fn cursus_consumer_seek(consumer: Opaque, topic: *const c_char, partition: u32, offset: u64) -> Opaque;
    fn cursus_consumer_set_auth_token(consumer: Opaque, token: *const c_char) -> Opaque;
    fn cursus_consumer_subscribe(consumer: Opaque, topics: *const *const c_char, count: usize) -> Opaque;
    fn cursus_consumer_subscribe_pattern(consumer: Opaque, pattern: *const c_char) -> Opaque;
    fn cursus_consumer_subscription(consumer: Opaque, i: usize) -> *const c_char;
    fn cursus_error_message(error: Opaque) -> *const c_char;
    fn cursus_error_free(error: Opaque);
    fn cursus_log(level: *const c_char, callback: Opaque, user_data: Opaque) -> Opaque;
}

/// Reads and frees an error.
fn consume_error(error: Opaque) {
    // SAFETY: `error` is NULL or exclusively owned.
    unsafe {
        if !error.is_null() {
            assert!(!CStr::from_ptr(cursus_error_message(error)).is_empty());
        }
        cursus_error_free(error);
    }
}

/// Passes arbitrary C strings as names, values, topics, patterns and log levels. It never polls, so it opens no connection.
pub fn c(bytes: &[u8]) {
    let texts: Vec<_> = bytes.split(|byte| *byte == 0).map(|text| CString::new(text).expect("no NUL")).collect();
    let at: Vec<_> = texts.iter().map(|text| text.as_ptr()).chain([null()]).collect();
    let numbers = |text: &CString| {
        let mut number = [0; 8];
        number.iter_mut().zip(text.as_bytes()).for_each(|(to, from)| *to = *from);
        u64::from_le_bytes(number)
    };
    let partitions: Vec<_> = texts.iter().zip(&at[1..]).map(|(text, topic)| (numbers(text), *topic)).collect();
    let partitions: Vec<_> = partitions
        .iter()
        .map(|(offset, topic)| Partition { topic: *topic, partition: *offset as u32, offset: *offset })
        .collect();
    // SAFETY: every argument is a terminated string, an array with its length, a permitted NULL, or a live object from the
    // library.
    unsafe {
        let (settings, mut consumer) = (cursus_settings_new(), null_mut());
        for pair in at.as_chunks::<2>().0.iter().filter(|pair| pair[1].is_null() || !names_files(pair[0])) {
            consume_error(cursus_settings_set(settings, pair[0], pair[1]));
        }
        consume_error(cursus_consumer_new(settings, &raw mut consumer));
        cursus_consumer_free(consumer);
        for (name, value) in [(c"brokers", c"127.0.0.1:1"), (c"topic", c"t"), (c"group_id", c"g")] {
            consume_error(cursus_settings_set(settings, name.as_ptr(), value.as_ptr()));
        }
        consume_error(cursus_consumer_new(settings, &raw mut consumer));
        consume_error(cursus_consumer_subscribe(consumer, at.as_ptr(), at.len()));
        consume_error(cursus_consumer_subscribe(consumer, at.as_ptr(), texts.len()));
        consume_error(cursus_consumer_assign(consumer, partitions.as_ptr(), partitions.len()));
        consume_error(cursus_consumer_pause(consumer, partitions.as_ptr(), partitions.len()));
        for partition in &partitions {
            consume_error(cursus_consumer_seek(consumer, partition.topic, partition.partition, partition.offset));
            consume_error(cursus_consumer_subscribe_pattern(consumer, partition.topic));
            consume_error(cursus_consumer_set_auth_token(consumer, partition.topic));
            consume_error(cursus_log(partition.topic, null_mut(), null_mut()));
            cursus_consumer_subscription(consumer, partition.offset as usize);
        }
        cursus_consumer_free(consumer);
        cursus_settings_free(settings);
    }
}

/// Whether a setting reads files, which is slow and outside the fuzzer's input.
///
/// # Safety
///
/// `name` must be NUL-terminated.
unsafe fn names_files(name: *const c_char) -> bool {
    // SAFETY: guaranteed by the caller.
    unsafe { CStr::from_ptr(name) }.to_bytes().starts_with(b"tls")
}
