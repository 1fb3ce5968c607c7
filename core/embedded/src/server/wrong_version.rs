//! Reports a client that speaks the other wire version. The broker closes its connection without a reply, which some
//! producers do not notice.

use std::io::{Write, stderr};

use cursus_wire::{WireVersion, binary, frame};

use crate::commands::incoming::Incoming;
use crate::shared::Shared;

/// Prints a warning, once per cluster, if the input that a broker has rejected is of the other wire version.
pub(super) fn report(shared: &Shared, input: &[u8]) {
    if !shared.options.log_wrong_wire_version {
        return;
    }

    let cluster = shared.options.wire_version;
    let client = match cluster {
        WireVersion::V1 if input.starts_with(&binary::frame::MAGIC) => WireVersion::V2,
        WireVersion::V2 if is_v1_request(input) => WireVersion::V1,
        _ => return,
    };
    shared.version_warning.call_once(|| {
        let _ = writeln!(
            stderr(),
            "cursus-embedded: rejected a Wire v{client} request, because this cluster speaks Wire v{cluster}. \
             If the client speaks only v{client}, start the cluster with wire version {client}"
        );
    });
}

/// A handshake does not count, because consumers detect the version by trying one. Nor does the lookup with
/// which a `TransactionalWriter` does the same.
fn is_v1_request(input: &[u8]) -> bool {
    match Incoming::of(input.get(frame::HEADER..).unwrap_or_default()) {
        Incoming::Batch => true,
        Incoming::Command("FIND_COORDINATOR", arguments) => !arguments.trim_ascii().starts_with(b"transactional_id="),
        Incoming::Command(name, _) => !matches!(name, "AUTH" | "NEGOTIATE"),
        _ => false,
    }
}
