//! The Wire v2 handshake: negotiation, AUTH, and HELP if the settings require features.

use cursus_wire::binary::negotiation;
use cursus_wire::command::{Help, STRUCTURED_ERRORS};
use cursus_wire::compression::Compression;
use cursus_wire::reply::Capabilities;
use cursus_wire::{Meaning, ReplyError};

use super::codec::BinaryCodec;
use crate::settings::Settings;
use crate::transport::{Dialer, FramedSocket, HandshakeError};

pub(super) async fn connect(settings: &Settings, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
    let handshake = dialer.handshake();
    let mut offered = vec![settings.compressed_as(), Compression::None];
    offered.dedup();
    let payload = negotiation::encode_request(&offered);
    let frame = negotiation::REQUEST.encode(&payload).map_err(|error| error.to_string())?;

    let mut connection = dialer.dial(BinaryCodec::new()).await?;
    connection.exchange(frame).await?.map_err(|error| handshake.describe_reply(error.into()))?;
    connection.authenticate(|_| None).await?;

    if !settings.required().is_empty() {
        match connection.request(Help {}).await? {
            Ok(capabilities) => handshake.check_features(|feature| has_feature(&capabilities, feature))?,
            // HELP was rejected for lack of credentials, so skip the feature check. The first request after the
            // handshake is rejected too, and reports the missing credentials.
            Err(ReplyError::Broker(error)) if error.meaning() == Meaning::Unauthenticated => {}
            Err(error) => return Err(handshake.describe_reply(error).into()),
        }
    }
    Ok(connection)
}

/// Whether the broker supports a feature. The HELP response names only opt-in features, so the others are inferred from
/// the commands that it lists.
fn has_feature(capabilities: &Capabilities, feature: &str) -> bool {
    let command = match feature {
        STRUCTURED_ERRORS => return true,
        "offset_resume_v1" => "FETCH_OFFSET",
        "stream_control_v1" => "STREAM",
        "idempotent_producer_v1" => "PUBLISH",
        "event_sourcing_v1" => "APPEND_STREAM",
        "topic_compaction_v1" => "ALTER_TOPIC_CONFIG",
        "consumer_group_subscriptions_v1" => "REGISTER_GROUP",
        "transactional_processing_v1" => "SEND_OFFSETS_TO_TXN",
        "browse_messages_v1" => "BROWSE_MESSAGES",
        "stream_history_v1" => "READ_STREAM_HISTORY",
        _ => return capabilities.features.iter().any(|listed| listed == feature),
    };
    capabilities.commands.iter().any(|listed| listed == command)
}
