//! JSON lines. Scripts depend on their form: ASCII only, with a space after each comma and colon.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};

/// Objects, one on each line, whose fields keep the order in which they are added.
#[derive(Default)]
pub(super) struct JsonLines {
    bytes: Vec<u8>,
    is_in_object: bool,
}

impl JsonLines {
    /// Adds a field to the current object. Its name must need no escapes.
    pub(super) fn field(&mut self, name: &str, value: impl Serialize) {
        let opening: &[u8] = if self.is_in_object { b", \"" } else { b"{\"" };
        self.is_in_object = true;
        self.bytes.extend_from_slice(opening);
        self.bytes.extend_from_slice(name.as_bytes());
        self.bytes.extend_from_slice(b"\": ");
        let mut serializer = Serializer::with_formatter(&mut self.bytes, SpacedAscii);
        value.serialize(&mut serializer).expect("plain data can be written to memory");
    }

    pub(super) fn end_object(&mut self) {
        self.is_in_object = false;
        self.bytes.extend_from_slice(b"}\n");
    }

    pub(super) fn into_string(self) -> String {
        String::from_utf8(self.bytes).expect("the lines are ASCII")
    }
}

struct SpacedAscii;

impl Formatter for SpacedAscii {
    fn begin_array_value<W: Write + ?Sized>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        if first { Ok(()) } else { writer.write_all(b", ") }
    }

    fn begin_object_key<W: Write + ?Sized>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        self.begin_array_value(writer, first)
    }

    fn begin_object_value<W: Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        writer.write_all(b": ")
    }

    fn write_string_fragment<W: Write + ?Sized>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        if fragment.bytes().all(|byte| byte <= b'~') {
            return writer.write_all(fragment.as_bytes());
        }
        for unit in fragment.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ ..=b'~') => writer.write_all(&[byte])?,
                _ => write!(writer, r"\u{unit:04x}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn spacing_order_and_escapes_are_those_of_the_released_command() {
        let mut lines = super::JsonLines::default();
        lines.field("z", "é😀\x7f\x1b\n\"/");
        lines.field("a", [1, 2]);
        lines.end_object();
        assert_eq!(lines.into_string().trim_end(), r#"{"z": "\u00e9\ud83d\ude00\u007f\u001b\n\"/", "a": [1, 2]}"#);
    }

    #[test]
    fn a_nested_object_has_the_same_spacing() {
        let mut lines = super::JsonLines::default();
        lines.field("a", serde_json::json!({"b": 1, "c": 2}));
        lines.end_object();
        assert_eq!(lines.into_string().trim_end(), r#"{"a": {"b": 1, "c": 2}}"#);
    }
}
