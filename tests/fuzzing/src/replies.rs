//! Fuzzes response parsing.

use bytes::Bytes;
use cursus_wire::reply::*;
use cursus_wire::{BrokerError, RecordBatch, Reply, TextReply};

/// Parses the bytes as every response type, as a record batch and as an error.
pub fn replies(bytes: &[u8]) {
    let body = Bytes::copy_from_slice(bytes);
    macro_rules! each {
        ($($reply:ident)*) => {$(text::<$reply>(&body);)*};
    }
    each! {
        Negotiated ProtocolInfo Deleted Topics Groups Offsets Coordinator Heartbeat Left Offset GroupStatus Published StreamClose
        TransactionStatus CommittedOffsets
    }
    // These parsers drop fields, so they do not round-trip.
    let _ = (Authenticated::parse(&body), Created::parse(&body), Metadata::parse(&body), Assignment::parse(&body));
    let _ = (BatchCommitted::parse(&body), Done::parse(&body), Subscribed::parse(&body), Brokers::parse(&body));
    let _ = (StreamFrame::parse(&body), Capabilities::parse(&body), BrowsePage::parse(&body));
    crate::binary::response(bytes);
    let _ = RecordBatch::parse_published(body.clone());
    if let Ok(batch) = RecordBatch::parse(body) {
        let length: usize = batch.iter().map(|record| record.key.len() + record.value.len()).sum();
        assert!(length <= bytes.len(), "the records are longer than their batch");
    }
    std::str::from_utf8(bytes).map(error).unwrap_or_default();
}

/// Checks that a parsed response round-trips. Quoted names are excluded, because the embedded cluster never writes them.
fn text<T: TextReply + PartialEq + std::fmt::Debug>(body: &Bytes) {
    let is_quoted = !body.starts_with(b"{") && body.contains(&b'"');
    if let (Ok(reply), false) = (T::parse(body), is_quoted) {
        let again = T::parse(&reply.to_text().into());
        assert_eq!(again.as_ref(), Ok(&reply), "{:?}", reply.to_text());
    }
}

/// Checks that a formatted error parses to the same error, unless it needed escaping or was cut short.
fn error(text: &str) {
    if let Some(Ok(error)) = BrokerError::parse(text) {
        let _ = (error.regression(), error.is_undecided());
        if text.contains(char::is_control) || error.to_string().ends_with('…') {
            return;
        }
        let again = BrokerError::parse(&error.to_string()).map(|again| again.map(|again| again.meaning()));
        assert_eq!(again, Some(Ok(error.meaning())), "{error}");
    }
}
