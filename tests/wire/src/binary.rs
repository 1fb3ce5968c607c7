//! The Wire v2 codec: round trips, damaged input, and the classification of the new errors.

use bytes::{Bytes, BytesMut};
use cursus_wire::binary::frame::{self, Envelope, HEADER, Header, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CommandId, batch, error, negotiation, request};
use cursus_wire::command::{BrowseMessages, Help};
use cursus_wire::compression::Compression;
use cursus_wire::reply::{self, TransactionState, TransactionStatus};
use cursus_wire::{BrokerError, Command, ErrorClass, Meaning, RecordBatch, RecordDetails, TextReply, Topic};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};

fn response(compression: Compression) -> Envelope {
    Envelope::request(CommandId::STREAM, 7, compression).response(Status::Ok)
}

/// A record with the fields that `bits` selects, each with a different value.
fn entry(offset: u64, bits: u32, value: &[u8]) -> Entry<'_> {
    let has = |bit: usize| bits & (1 << bit) != 0;
    let text = |bit: usize| has(bit).then(|| &b"\xffabcdefghijklmnopq"[..bit]);
    let mut d = RecordDetails::default();
    (d.timestamp, d.producer_id, d.sequence, d.producer_epoch) =
        (has(0).then_some(-1), text(1), has(1).then_some(u64::MAX), has(1).then_some(i64::MIN));
    (d.event_type, d.schema_version, d.aggregate_version) = (text(3), has(4).then_some(4), has(5).then_some(5));
    [d.metadata, d.transactional_id, d.transaction_state, d.transaction_marker, d.control_type] =
        [6, 7, 8, 9, 10].map(text);
    (d.control_version, d.control_coordinator_epoch) = (has(11).then_some(-11), has(12).then_some(12));
    [d.control_key, d.control_value, d.event_id, d.payload_digest] = [13, 14, 15, 16].map(text);
    Entry { offset, key: text(2).unwrap_or_default(), value, details: d }
}

fn sample_batch() -> Bytes {
    batch::encode(
        RecordVersion::V3,
        "t",
        1,
        "1",
        false,
        &[entry(3, 0, b""), entry(4, 0, b"same fields"), entry(5, u32::MAX, b"value"), entry(6, u32::MAX, b"")],
    )
}

proptest! {
    #[test]
    fn a_frame_round_trips_in_any_pieces(payload: Vec<u8>, compression in select(&Compression::ALL), piece in 1..50usize) {
        let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
        for bytes in response(compression).encode(&payload).unwrap().chunks(piece) {
            buffer.extend_from_slice(bytes);
            frames.extend(frame::take(&mut buffer).unwrap());
        }
        prop_assert_eq!(frames, [(response(compression), payload.into())]);
    }

    #[test]
    fn a_flipped_bit_never_changes_a_payload(payload: Vec<u8>, compression in select(&Compression::ALL), at: Index, bit in 0..8) {
        let mut bytes = BytesMut::from(response(compression).encode(&payload).unwrap());
        *at.get_mut(&mut bytes) ^= 1u8 << bit;
        if let Ok(Some((envelope, _))) = frame::take(&mut bytes) {
            prop_assert_ne!(envelope, response(compression));
        }
    }

    #[test]
    fn the_position_of_an_offset_is_the_number_of_lower_ones(offsets in proptest::collection::btree_set(2..14u64, 0..12)) {
        let entries: Vec<_> = offsets.iter().map(|offset| entry(*offset, 0, b"value")).collect();
        let parsed = RecordBatch::parse(batch::encode(RecordVersion::V3, "orders", 2, "1", false, &entries)).unwrap();
        for offset in (0..16).chain([u64::MAX]) {
            prop_assert_eq!(parsed.position_of(offset), offsets.range(..offset).count());
        }
    }

    #[test]
    fn records_round_trip_in_both_versions(records in vec(any::<(u32, Vec<u8>)>(), 1..8), is_v3: bool, from: Index) {
        let (version, mask) = if is_v3 { (RecordVersion::V3, u32::MAX) } else { (RecordVersion::V2, 0x7fff) };
        let entries = |mask: u32| (0..).zip(&records).map(|(i, (bits, value))| entry(i * 3, bits & mask, value)).collect::<Vec<_>>();
        let whole = RecordBatch::parse(batch::encode(version, "orders", 2, "1", false, &entries(u32::MAX))).unwrap();
        let from = from.index(records.len());
        let tail = RecordBatch::parse(whole.copy_range(from..records.len())).unwrap();
        for range in [from..records.len(), 0..from + 1] {
            let reparsed = RecordBatch::parse(whole.copy_range(range.clone())).unwrap();
            prop_assert_eq!(format!("{:?}", whole.copy_indexed(range)), format!("{reparsed:?}"));
        }
        for (parsed, expected) in [(whole, &entries(mask)[..]), (tail, &entries(mask)[from..])] {
            prop_assert_eq!(parsed.len(), expected.len());
            for (i, expected) in expected.iter().enumerate() {
                let (payload, details) = (parsed.payload(i), parsed.details(i));
                prop_assert_eq!(Entry { offset: parsed.offset(i), key: payload.key, value: payload.value, details }, *expected);
                prop_assert_eq!(payload.is_control(), details.transaction_marker.or(details.control_type).is_some());
                let frame = parsed.frame().as_ptr_range();
                prop_assert!((frame.start..=frame.end).contains(&payload.key.as_ptr()), "the key is not in the frame");
            }
        }
    }

    #[test]
    fn a_damaged_batch_is_rejected_or_fully_readable(changes in vec(any::<(Index, u8)>(), 1..4)) {
        let mut bytes = sample_batch().to_vec();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        let memory = allocation_counter::measure(|| {
            if let Ok(parsed) = RecordBatch::parse(bytes.into()) {
                assert!(parsed.iter().map(|record| record.offset).is_sorted());
            }
        });
        prop_assert!(memory.bytes_max < 1024);
    }

    #[test]
    fn an_error_round_trips(class in select(&ErrorClass::ALL), retryable: bool, fields in btree_map("[a-z]{1,8}", ".*", 0..5)) {
        let (class, retryable, fields) = (Some(class), Some(retryable), fields.into_iter().collect());
        let sent = BrokerError { class, retryable, fields, words: vec!["two".into(), "words".into()], code: "code".into() };
        prop_assert_eq!(error::decode(&error::encode(&sent)), Ok(sent));
    }
}

#[test]
fn truncated_and_overlong_payloads_are_rejected() {
    fn check(payload: &[u8], is_valid: fn(&[u8]) -> bool) {
        assert!(is_valid(payload) && !is_valid(&[payload, &[0]].concat()));
        assert!((0..payload.len()).all(|length| !is_valid(&payload[..length])));
    }
    check(&sample_batch(), |bytes| RecordBatch::parse(bytes.to_vec().into()).is_ok());
    check(&error::encode(&BrokerError::new("code").with("k", "v")), |bytes| error::decode(bytes).is_ok());
    check(&Arguments::from_line("LIST word k=v").unwrap().1.encode().unwrap(), |bytes| {
        Arguments::decode(bytes).is_ok()
    });
    check(&negotiation::encode_request(&Compression::ALL), |bytes| negotiation::decode_request(bytes).is_ok());
    check(&negotiation::encode_response(Compression::Gzip), |bytes| negotiation::decode_response(bytes).is_ok());
}

#[test]
fn decompression_stops_at_the_declared_size() {
    const SIZE: usize = 1 << 20;
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
        let sent = response(compression).encode(&vec![0; SIZE]).unwrap();
        let header = Header::parse(sent.first_chunk().unwrap()).unwrap();
        let decode = |decompressed_length| {
            Header { decompressed_length, ..header }.decode_into(&sent[HEADER..], Vec::with_capacity)
        };
        assert_eq!(decode(SIZE).unwrap().unwrap().capacity(), SIZE);
        for wrong in [0, SIZE - 1, SIZE + 1] {
            assert!(decode(wrong).unwrap_err().to_string().contains(&wrong.to_string()), "{compression:?}");
        }
    }
}

#[test]
fn the_internal_token_of_a_cluster_is_redacted() {
    let mut sent =
        BrokerError::new("x").with("internal_token", "hunter2").with("reason", "LIST internal_token=hunter2");
    sent.words.push("internal_token=hunter2".into());
    assert!(!format!("{:?}", error::decode(&error::encode(&sent)).unwrap()).contains("hunter2"));
}

#[test]
fn new_errors_are_classified_regardless_of_their_retryable_flag() {
    use Meaning::{MemberNotFound, OtherProtocol, Permanent, Transient};
    // The error, its meaning, whether a commit may have been stored, and whether it is fatal.
    for (text, expected) in [
        ("unstable_offset_commit", (Transient, false, false)),
        ("consumer_metadata_recovering", (Transient, false, false)),
        ("topic_materialization_pending", (Transient, false, false)),
        ("join_group_failed", (Transient, false, false)),
        ("insufficient_in_sync_replicas", (Transient, true, false)),
        ("replication_unavailable", (Transient, true, false)),
        ("request_timeout outcome=unknown", (Transient, true, false)),
        ("request_timeout outcome=not_accepted", (Transient, false, false)),
        ("coordinator_error reason=\"group g lifecycle update in progress\"", (Transient, false, false)),
        ("coordinator_error reason=\"consumer offset append failed: x\"", (Transient, true, false)),
        ("coordinator_error reason=other", (Permanent, false, false)),
        (
            "group_status_failed reason=\"ERROR: consumer_metadata_recovering retryable=true\"",
            (Transient, false, false),
        ),
        ("register_group_failed reason=busy", (Transient, false, false)),
        ("register_group_failed reason=\"partition count mismatch\"", (Permanent, false, true)),
        ("group_epoch_mismatch", (MemberNotFound, false, false)),
        ("fetch_batch_too_large maximum=8192", (Permanent, false, true)),
        ("command_failed reason=\"invalid_wait_ms maximum=30000\"", (Permanent, false, true)),
        ("coordinator_not_available reason=\"ERROR: cooperative_protocol_required\"", (OtherProtocol, false, false)),
        ("transaction_commit_failed state=prepare_commit reason=\"ERROR: NOT_OWNER\"", (Transient, false, false)),
        ("transaction_offset_prepare_failed reason=\"ERROR: member_not_found\"", (MemberNotFound, false, false)),
    ] {
        let error = BrokerError::parse(&format!("ERROR: {text} retryable=false")).unwrap().unwrap();
        assert_eq!((error.meaning(), error.is_undecided(), error.is_invalid_request()), expected, "{text}");
    }
}

#[test]
fn a_small_lz4_frame_that_declares_large_blocks_needs_little_memory() {
    use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
    for (size, most) in [(0, 200_000), (65_536, 200_000), (65_537, 600_000)] {
        let mut encoder = FrameEncoder::with_frame_info(
            FrameInfo::new().block_size(BlockSize::Max4MB).content_checksum(true),
            Vec::new(),
        );
        std::io::Write::write_all(&mut encoder, &vec![7; size]).unwrap();
        let sent = Bytes::from(encoder.finish().unwrap());
        let header = Header {
            envelope: response(Compression::Lz4),
            length: sent.len(),
            decompressed_length: size,
            checksum: frame::checksum([&sent[..]]),
        };
        let memory = allocation_counter::measure(|| assert_eq!(header.decode(sent).unwrap(), vec![7; size]));
        assert!(memory.bytes_max < most, "{} bytes for {size}", memory.bytes_max);
    }
}

#[test]
fn every_record_must_repeat_the_topic_and_partition_of_its_batch() {
    for topic in [1, 14, 15, 60].map(|length| "t".repeat(length)) {
        let valid = batch::encode(RecordVersion::V3, &topic, 1, "1", false, &[entry(0, 0, b""), entry(1, 0, b"")]);
        // The last record ends with its offset and its empty value.
        let end = valid.len() - 8 - 4;
        for position in end - 4 - topic.len()..end {
            let mut bytes = valid.to_vec();
            bytes[position] ^= 1;
            assert!(RecordBatch::parse(bytes.into()).unwrap_err().problem.contains("another topic"));
        }
    }
}

#[test]
fn a_newer_format_is_told_from_damage() {
    let valid = batch::encode(RecordVersion::V3, "t", 1, "1", false, &[entry(0, 0, b"")]);
    // The first record follows a header of 42 bytes. It starts with its length, its version and its presence bits.
    for (position, problem, is_newer) in [
        (4, "unknown batch version 32770", true),
        (6, "unknown batch flags 0x8000", true),
        (46, "unknown record version 32771", true),
        (48, "unknown record fields 0x8000000000000000", true),
        (21, "the acks field has an unknown value", false),
    ] {
        let mut bytes = valid.to_vec();
        bytes[position] ^= 0x80;
        let error = RecordBatch::parse(bytes.into()).unwrap_err();
        assert_eq!((error.problem.as_str(), error.has_unknown_format), (problem, is_newer));
    }
}

#[test]
fn requests_encode_to_their_command_lines() {
    let browse = BrowseMessages {
        topic: Topic::new("t").unwrap(),
        partition: 1,
        from_offset: 2,
        to_offset: Some(3),
        max_records: Some(4),
        max_bytes: Some(5),
    };
    for (command, line) in [
        (Command::from(Help {}), "HELP"),
        (browse.into(), "BROWSE_MESSAGES topic=t partition=1 from_offset=2 to_offset=3 max_records=4 max_bytes=5"),
    ] {
        let encoded = request::encode(&command, 1, Compression::None).unwrap();
        let (envelope, payload) = frame::take(&mut encoded.into()).unwrap().unwrap();
        assert_eq!(envelope.command.name(), command.name());
        assert_eq!(Arguments::decode(&payload).unwrap().to_line(envelope.command), line.as_bytes());
    }
}

#[test]
fn a_description_may_lack_the_id_or_the_whole_definition() {
    let definition = |id: &str| Some(reply::TopicDefinition { instance_id: id.to_owned(), lifecycle_epoch: 7 });
    for (member, expected) in [
        (r#""definition": {"instance_id": "A", "revision": 9, "lifecycle_epoch": 7}"#, definition("A")),
        (r#""definition": {"lifecycle_epoch": 7}"#, definition("")),
        (r#""partitions": []"#, None),
    ] {
        let parsed = reply::Description::from_text(&format!(r#"{{"status": "OK", "topic": "t", {member}}}"#)).unwrap();
        assert_eq!(parsed.definition, expected);
    }
}

#[test]
fn metadata_has_the_topics_auth_policy() {
    for (field, expected) in [("", "open"), (" auth_policy=deny_write", "deny_write")] {
        let parsed = reply::Metadata::from_text(&format!("OK topic=t partitions=1 leaders=h:1{field}")).unwrap();
        assert_eq!(parsed.auth_policy, expected);
        assert_eq!(reply::Metadata::from_text(&parsed.to_text()), Ok(parsed));
    }
}

#[test]
fn metadata_tells_whether_the_topic_is_event_sourced() {
    for (field, expected) in [("", false), (" event_sourcing=false", false), (" event_sourcing=true", true)] {
        let parsed = reply::Metadata::from_text(&format!("OK topic=t partitions=1 leaders=h:1{field}")).unwrap();
        assert_eq!(parsed.is_event_sourced, expected);
        assert_eq!(reply::Metadata::from_text(&parsed.to_text()), Ok(parsed));
    }
}

#[test]
fn metadata_tells_whether_the_topic_is_compacted() {
    for (policy, is_compacted) in [("delete", false), ("compact", true), ("delete,compact", true)] {
        let text = format!("OK topic=t partitions=1 leaders=h:1 cleanup_policy={policy}");
        let parsed = reply::Metadata::from_text(&text).unwrap();
        assert_eq!(parsed.is_compacted, is_compacted);
        assert_eq!(reply::Metadata::from_text(&parsed.to_text()), Ok(parsed));
    }
}

#[test]
fn prepared_transactions_report_their_state() {
    for (name, state) in
        [("prepare_commit", TransactionState::PrepareCommit), ("prepare_abort", TransactionState::PrepareAbort)]
    {
        let text = format!("OK transactional_id=t state={name} messages=0 offsets=0");
        assert_eq!(TransactionStatus::from_text(&text).unwrap().state, state);
    }
}
