//! Translates TLS errors into messages with a remedy.

use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};

use super::error::HandshakeError;
use crate::error::ErrorKind;
use crate::settings::Settings;

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether reloading the local certificates could fix the error.
pub(super) fn is_about_certificates(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(Error::InvalidCertificate(_) | Error::AlertReceived(_)))
}

/// Whether another certificate in the CA file could fix the error.
pub(super) fn is_untrusted(error: &io::Error) -> bool {
    let Some(Error::InvalidCertificate(error)) = tls_error(error) else { return false };
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => true,
        CertificateError::Other(other) => matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)),
        _ => false,
    }
}

/// Classifies a TLS error as permanent or retryable. Returns `None` for other I/O errors.
pub(super) fn classify(error: &io::Error, settings: &Settings) -> Option<HandshakeError> {
    let reason = explain(error, settings)?;
    let is_permanent = match tls_error(error)? {
        Error::AlertReceived(alert) => {
            !matches!(alert, AlertDescription::InternalError | AlertDescription::UserCanceled)
        }
        Error::InvalidCertificate(_) | Error::PeerIncompatible(_) => true,
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } => true,
        _ => false,
    };
    Some(if is_permanent {
        HandshakeError::Settings(crate::Error::new(ErrorKind::Tls, reason))
    } else {
        HandshakeError::Retryable(reason)
    })
}

fn explain(error: &io::Error, settings: &Settings) -> Option<String> {
    let spell = |name| settings.spelled(name);
    Some(match tls_error(error)? {
        Error::InvalidCertificate(error) => return Some(certificate(error, settings)),
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } => {
            format!("the server does not use TLS: unset {}, or connect to its TLS port", spell("tls"))
        }
        Error::PeerIncompatible(reason) => format!(
            "the broker offers no acceptable TLS version or cipher ({reason:?}); the minimum version is {}={}",
            spell("tls_min_version"),
            settings.tls_min_version()
        ),
        Error::AlertReceived(alert) => describe_alert(*alert, settings),
        other => format!("TLS failed: {other}"),
    })
}

fn days(from: UnixTime, to: UnixTime) -> String {
    match to.as_secs().saturating_sub(from.as_secs()) / 86_400 {
        0 => "less than a day".to_owned(),
        1 => "a day".to_owned(),
        days => format!("{days} days"),
    }
}

/// Lists the first few host names of a certificate, without the `DnsName("…")` wrapper that rustls adds. The names are
/// untrusted, so they are escaped.
fn list_names(names: &[String]) -> String {
    const MAX_NAMES: usize = 8;
    let bare = |name: &String| {
        let bare = name.split_once('(').map_or(&**name, |(_, rest)| rest.trim_end_matches(')').trim_matches('"'));
        bare.chars().take(255).flat_map(char::escape_debug).collect::<String>()
    };
    let more = if names.len() > MAX_NAMES { format!(" and {} more", names.len() - MAX_NAMES) } else { String::new() };
    names.iter().take(MAX_NAMES).map(bare).collect::<Vec<_>>().join(", ") + &more
}

/// Describes why the broker's certificate was rejected.
fn certificate(error: &CertificateError, settings: &Settings) -> String {
    let ca = settings.spelled("tls_ca_file");
    match error {
        CertificateError::ExpiredContext { time, not_after } => {
            format!("the broker's certificate expired {} ago: renew it", days(*not_after, *time))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            let wait = days(*time, *not_before);
            format!(
                "the broker's certificate is not valid yet, and becomes valid in {wait}: check this machine's clock"
            )
        }
        CertificateError::UnknownIssuer => match settings.tls_ca_file() {
            Some(file) => format!(
                "the broker's certificate isn't signed by an authority in {ca}={file:?}: add the broker's CA certificate to that file"
            ),
            None if cfg!(windows) => format!(
                "the broker's certificate isn't signed by an authority that this system trusts: set {ca} to its CA certificate. \
                 Even a public CA can be missing, because Windows installs those on demand"
            ),
            None => format!(
                "the broker's certificate isn't signed by an authority that this system trusts: set {ca} to its CA certificate"
            ),
        },
        CertificateError::NotValidForNameContext { expected, presented } => {
            let name = settings.spelled("tls_server_name");
            let expected = expected.to_str();
            if presented.is_empty() {
                return format!(
                    "the broker's certificate isn't for {expected:?} or any other host: reissue it with a subjectAltName"
                );
            }
            let presented = format!("it is for {}", list_names(presented));
            format!(
                "the broker's certificate isn't for {expected:?}: {presented}. Connect by one of these names, or set {name} to it"
            )
        }
        CertificateError::BadSignature => {
            format!(
                "the signature of the broker's certificate doesn't match its issuer's key: check that {ca} is up to date, \
                 and that the RSA keys of the broker and its CA have at least 2048 bits"
            )
        }
        CertificateError::Other(other) => match other.0.downcast_ref() {
            // This error usually means that the broker has a self-signed certificate.
            Some(webpki::Error::CaUsedAsEndEntity) => format!(
                "the broker's certificate is a CA certificate (CA:TRUE): add it to {ca}, or reissue it as a server certificate"
            ),
            Some(webpki::Error::UnsupportedCertVersion) => {
                "the broker's certificate is X.509 version 1, which has no host names: reissue it with a subjectAltName"
                    .to_owned()
            }
            _ => format!("the broker's certificate is invalid: {}", other.0),
        },
        other => format!("the broker's certificate is invalid: {other}"),
    }
}

/// Describes a TLS alert from the broker.
fn describe_alert(alert: AlertDescription, settings: &Settings) -> String {
    let cert = settings.spelled("tls_cert_file");
    match alert {
        AlertDescription::CertificateRequired => format!("the broker requires a client certificate: set {cert}"),
        AlertDescription::ProtocolVersion => format!(
            "the broker supports only TLS versions below {}={}: enable a newer version on the broker",
            settings.spelled("tls_min_version"),
            settings.tls_min_version()
        ),
        // Before TLS 1.3 there is no specific alert for a missing client certificate.
        AlertDescription::HandshakeFailure | AlertDescription::BadCertificate if settings.tls_cert_file().is_none() => {
            format!(
                "the broker aborted the TLS handshake ({alert:?}). It may require a client certificate (set {cert}) or have no acceptable cipher"
            )
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::CertificateExpired
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnknownCA
        | AlertDescription::DecryptError => match settings.tls_cert_file() {
            Some(file) => format!("the broker rejected the client certificate {cert}={file:?}: {alert:?}"),
            None => format!(
                "the broker aborted the TLS handshake ({alert:?}). It may require a client certificate (set {cert})"
            ),
        },
        other => format!("the broker aborted the TLS handshake: {other:?}"),
    }
}
