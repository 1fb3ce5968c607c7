//! Fuzzes settings and packed records.

use cursus_consumer::{Batch, Settings, Value};

const SECRET: &str = "3up-7w9-kq2-vx4-mm8";

/// A seed that is valid with the token, and so reaches the check that `Debug` hides it.
pub(crate) const ACCEPTS_TOKEN: &str = "brokers=127.0.0.1:1\ntopic=t\nprincipal=p";

/// Parses the bytes as `name=value` lines and as packed records.
pub fn settings(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let values = text.lines().filter_map(|line| line.split_once('='));
    // Skip settings that read files, which is slow and outside the fuzzer's input.
    let values = values.filter(|(name, _)| !name.ends_with("_file") && *name != "tls");
    let values = values.map(|(name, value)| (name.to_owned(), Value::from(value)));
    let secret = values.chain([("auth_token".to_owned(), Value::from(SECRET))]);
    let said = match Settings::from_values(secret) {
        Ok(settings) => format!("{settings:?}"),
        Err(error) => format!("{error} {error:?}"),
    };
    assert!(said.len() < 50_000 && !said.contains(SECRET), "{said}");
    if let Ok(batch) = Batch::unpack(bytes) {
        let again = Batch::unpack(&batch.pack()).expect("a packed batch unpacks");
        assert_eq!((again.len(), again.next_offsets()), (batch.len(), batch.next_offsets()));
    }
}
