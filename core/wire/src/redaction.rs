//! Hides the secrets that a broker quotes in its replies.

/// The fields to redact: the inter-broker token, and the ownership tokens and partition assignments of a cooperative
/// group.
pub(crate) const SECRETS: [&str; 4] = ["internal_token", "ownership", "ownerships", "cooperative"];
pub(crate) const HIDDEN: &str = "<secret>";

/// Redacts the values of secret fields in a quoted command or reply. This is needed because a broker that fails to
/// forward a command quotes the command in its error.
pub(crate) fn redact_tokens(mut text: &str) -> String {
    let mut redacted = String::new();
    while let Some((before, rest)) = text.split_once('=') {
        redacted.extend([before, "="]);
        text = rest;
        if SECRETS.iter().any(|key| before.ends_with(key)) {
            redacted.push_str(HIDDEN);
            text = &rest[rest.find([' ', '"']).unwrap_or(rest.len())..];
        }
    }
    redacted + text
}
