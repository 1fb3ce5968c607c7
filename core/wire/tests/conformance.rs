//! Checks the Wire v2 codec against the broker's own test vectors (`testdata/client-conformance/wire-v2.json` upstream).
//!
//! `CURSUS_WIRE2_VECTORS` names a folder with copies of that file. Without it the test is reported as ignored.

use std::process::ExitCode;
use std::{env, fs};

use bytes::Bytes;
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CommandId, batch, error, frame, negotiation};
use cursus_wire::compression::Compression;
use cursus_wire::{ErrorClass, RecordBatch};
use libtest_mimic::{Completion, Trial};
use serde_json::Value;

const FOLDER: &str = "CURSUS_WIRE2_VECTORS";

fn main() -> ExitCode {
    let mut trials = Vec::new();
    let mut add = |name: String, check: fn(&Value), input: Value| {
        trials.push(Trial::test(name, move || {
            check(&input);
            Ok(())
        }));
    };
    if let Some(folder) = env::var_os(FOLDER) {
        let paths = fs::read_dir(folder).expect(FOLDER).map(|entry| entry.unwrap().path());
        for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "json")) {
            let file: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            let stem = path.file_stem().unwrap().display();
            for vector in file["vectors"].as_array().unwrap() {
                add(format!("{stem}::{}", vector["name"].as_str().unwrap()), check_vector, vector.clone());
            }
            add(format!("{stem}::constants"), check_constants, file);
        }
        assert!(!trials.is_empty(), "{FOLDER} names a folder without JSON files");
    } else {
        trials.push(Trial::ignorable_test("vectors", || Ok(Completion::ignored_with(format!("{FOLDER} is not set")))));
    }
    libtest_mimic::run(&libtest_mimic::Arguments::from_args(), trials).exit_code()
}

fn check_constants(file: &Value) {
    assert_eq!(file["header_size"], frame::HEADER);
    assert_eq!(file["max_payload"], frame::MAX_PAYLOAD);
    for (name, id) in file["command_ids"].as_object().unwrap() {
        assert_eq!(*id, CommandId::from_name(name).expect(name).number(), "{name}");
    }
    for compression in Compression::ALL {
        assert_eq!(file["compression_ids"][compression.name()], negotiation::compression_id(compression));
    }
}

fn check_vector(vector: &Value) {
    let (name, hex) = (vector["name"].as_str().unwrap(), vector["hex"].as_str().unwrap());
    let bytes: Bytes = (0..hex.len()).step_by(2).map(|i| u8::from_str_radix(&hex[i..i + 2], 16).unwrap()).collect();
    match name {
        "negotiation_request_all_compressions" => {
            let offered = negotiation::decode_request(&bytes).unwrap();
            assert_eq!(offered, [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::None]);
            assert_eq!(negotiation::encode_request(&offered), bytes);
        }
        "negotiation_response_lz4" => {
            assert_eq!(negotiation::decode_response(&bytes), Ok(Compression::Lz4));
            assert_eq!(negotiation::encode_response(Compression::Lz4), bytes);
        }
        "append_stream_command_payload" => {
            let arguments = Arguments::decode(&bytes).unwrap();
            assert_eq!((arguments.fields.len(), arguments.fields[0].0), (7, &b"topic"[..]));
            assert_eq!(*arguments.encode().unwrap(), bytes);
        }
        "structured_availability_error" => {
            let decoded = error::decode(&bytes).unwrap();
            assert_eq!((decoded.class, decoded.retryable), (Some(ErrorClass::Availability), Some(true)));
            assert_eq!((&*decoded.code, decoded.field("offset")), ("replication_unavailable", Some("7")));
            assert_eq!(error::encode(&decoded), bytes);
        }
        "full_record_batch" => check_batch(&bytes),
        _ => check_frame(name.strip_suffix("_publish_frame").expect("a vector that this test knows"), &bytes),
    }
}

fn check_frame(compression: &str, bytes: &[u8]) {
    let (envelope, payload) = frame::take(&mut bytes.into()).unwrap().unwrap();
    assert_eq!(envelope.command, CommandId::PUBLISH);
    if compression == "uncompressed" {
        assert_eq!(envelope.encode(&payload).unwrap(), bytes);
    } else {
        assert_eq!(envelope.compression.name(), compression);
        assert_eq!(payload, ["cross-language-compression"; 3].join("-"));
    }
}

fn check_batch(bytes: &Bytes) {
    let parsed = RecordBatch::parse(bytes.clone()).unwrap();
    let (payload, details) = (parsed.payload(0), parsed.details(0));
    assert_eq!(
        (parsed.partition(), payload.offset, payload.key, payload.is_control()),
        (2, 7, &b"aggregate-7"[..], true)
    );
    assert_eq!((details.timestamp, details.sequence, details.producer_epoch), (Some(-123), Some(9), Some(-2)));
    assert_eq!((details.schema_version, details.aggregate_version), (Some(2), Some(3)));
    assert_eq!((details.control_version, details.control_coordinator_epoch), (Some(2), Some(11)));
    let texts = [
        details.event_type,
        details.transactional_id,
        details.transaction_state,
        details.transaction_marker,
        details.control_value,
    ];
    assert_eq!(texts, ["Updated", "txn-1", "aborted", "abort", "control-value"].map(|text| Some(text.as_bytes())));
    let version = RecordVersion::from_number(parsed.encoded(0)[5].into()).unwrap();
    let entry = Entry { offset: payload.offset, key: payload.key, value: payload.value, details };
    let acks = std::str::from_utf8(parsed.acks()).unwrap();
    assert_eq!(batch::encode(version, parsed.topic(), parsed.partition(), acks, parsed.idempotent(), &[entry]), bytes);
}
