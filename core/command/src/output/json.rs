//! JSON lines.

use serde::Serialize;

use super::text::escape_json_lines;

/// Objects, one on each line, whose fields keep the order in which they are added.
#[derive(Default)]
pub(super) struct JsonLines {
    bytes: Vec<u8>,
    is_in_object: bool,
}

impl JsonLines {
    /// Adds a field to the current object. Its name must need no escapes.
    pub(super) fn field(&mut self, name: &str, value: impl Serialize) {
        let opening = if self.is_in_object { b",\"" } else { b"{\"" };
        self.is_in_object = true;
        self.bytes.extend_from_slice(opening);
        self.bytes.extend_from_slice(name.as_bytes());
        self.bytes.extend_from_slice(b"\":");
        serde_json::to_writer(&mut self.bytes, &value).expect("plain data can be written to memory");
    }

    pub(super) fn end_object(&mut self) {
        self.is_in_object = false;
        self.bytes.extend_from_slice(b"}\n");
    }

    pub(super) fn into_string(self) -> String {
        escape_json_lines(String::from_utf8(self.bytes).expect("JSON is UTF-8"))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn fields_keep_their_order_and_only_unprintable_characters_are_escaped() {
        let text = "é😀 \x7f\x1b\u{9b}\u{202e}\u{2028}\u{e0001}\n\"";
        let mut lines = super::JsonLines::default();
        lines.field("z", text);
        lines.field("a", [1, 2]);
        lines.end_object();

        let line = lines.into_string();
        let expected = r#"{"z":"é😀 \u007f\u001b\u009b\u202e\u2028\udb40\udc01\n\"","a":[1,2]}"#;
        assert_eq!(line, format!("{expected}\n"));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap()["z"], text);
    }
}
