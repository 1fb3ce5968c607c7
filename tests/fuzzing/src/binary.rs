//! Wire v2 frames and payloads.

use bytes::{Bytes, BytesMut};
use cursus_wire::binary::frame::{self, Envelope, Header, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CommandId, batch, error, negotiation};
use cursus_wire::compression::Compression;
use cursus_wire::{BrokerError, Record};

/// Decodes the bytes as a frame, an error and a negotiation response.
pub(crate) fn response(bytes: &[u8]) {
    let _ = (frame::take(&mut BytesMut::from(bytes)), negotiation::decode_response(bytes));
    // A fuzzer cannot guess checksums, so correct them to reach the decompressors.
    if let Some((Ok(header), sent)) = bytes.split_first_chunk().map(|(header, sent)| (Header::parse(header), sent)) {
        let header = Header { checksum: frame::checksum([sent]), ..header };
        if let Ok(Some(payload)) = header.decode_into(sent, |_| Vec::new()) {
            assert_eq!(payload.len(), header.decompressed_length);
        }
    }
    if let Ok(decoded) = error::decode(bytes) {
        let _ = (decoded.meaning(), decoded.regression(), decoded.is_undecided());
        assert!(!decoded.to_string().contains(char::is_control), "{decoded:?}");
    }
}

/// Decodes the bytes as request arguments and as a negotiation request.
pub(crate) fn request(bytes: &[u8]) {
    let _ = negotiation::decode_request(bytes);
    if let Ok(arguments) = Arguments::decode(bytes) {
        assert_eq!(*arguments.encode().expect("decoded arguments are valid"), bytes);
    }
}

/// One valid input of each kind.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let details = Record { producer_id: b"p", event_type: b"e", schema_version: 1, ..Record::default() }.into();
    let entries = [Entry::default(), Entry { offset: 2, key: b"key", value: b"value", details }];
    let batches =
        [RecordVersion::V2, RecordVersion::V3].map(|version| batch::encode(version, "t", 0, "1", false, &entries));
    let frames = Compression::ALL.map(|compression| {
        Envelope::request(CommandId::STREAM, 1, compression)
            .response(Status::Ok)
            .encode(&batches[0])
            .expect("a small frame")
    });
    let (_, arguments) = Arguments::from_line("METADATA word topic=t").expect("a command");
    let others = [
        arguments.encode().expect("valid arguments").to_vec(),
        error::encode(&BrokerError::new("NOT_LEADER").with("leader", "h:1")),
        negotiation::encode_request(&Compression::ALL),
    ];
    batches.into_iter().chain(frames).map(Bytes::into).chain(others).collect()
}
