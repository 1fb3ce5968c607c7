//! The Wire v1 handshake: AUTH, then NEGOTIATE.

use cursus_wire::command::{Negotiate, STRUCTURED_ERRORS};
use cursus_wire::compression::Compression;
use cursus_wire::{BrokerError, Meaning, ReplyError, Text};

use super::codec::TextCodec;
use crate::error::{Error, ErrorKind};
use crate::settings::Settings;
use crate::transport::{Dialer, FramedSocket, HandshakeError};

pub(super) async fn connect(settings: &Settings, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
    let handshake = dialer.handshake();
    let mut connection = authenticated(settings, dialer).await?;

    let structured_errors = Text::new(STRUCTURED_ERRORS).expect("the feature's name is a plain word");
    let features = [&[structured_errors], settings.required()].concat();
    let request = Negotiate { version: 1, features: Some(features), require_features: None };
    match connection.request(request).await? {
        Ok(agreed) => {
            handshake.check_features(|feature| agreed.enabled.iter().any(|enabled| enabled == feature))?;
            Ok(connection)
        }
        // A broker that predates NEGOTIATE rejects it and closes the connection, but works without it.
        Err(ReplyError::Broker(error)) if error.meaning() != Meaning::Transient => {
            if let Some(mismatch) = compression_mismatch(settings, &error) {
                return Err(mismatch);
            }
            handshake.check_features(|_| false)?;
            authenticated(settings, dialer).await
        }
        Err(error) => Err(handshake.describe_reply(error).into()),
    }
}

async fn authenticated(settings: &Settings, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
    let mut connection = dialer.dial(TextCodec(settings.compressed_as())).await?;
    connection.authenticate(|error| compression_mismatch(settings, error)).await?;
    Ok(connection)
}

/// Returns a settings error if the broker could not decode a request because it is not configured for the client's
/// compression. The opposite mismatch is not detectable here: a broker that expects compression closes the connection
/// without a response.
fn compression_mismatch(settings: &Settings, error: &BrokerError) -> Option<HandshakeError> {
    if error.code != "decode_failed" || settings.compressed_as() == Compression::None {
        return None;
    }
    let name = settings.spelled("compression");
    let value = settings.compression();
    let message = format!("the broker does not accept {name}={value}: unset {name}");
    Some(HandshakeError::Settings(Error::new(ErrorKind::Unsupported, message)))
}
