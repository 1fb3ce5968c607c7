//! Formats the timestamps in GROUP_STATUS and LIST_CLUSTER.

use std::time::{SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Formats a time as RFC 3339 in UTC. `None`, or a time after the year 9999, gives Go's zero time.
pub(crate) fn rfc3339(time: Option<SystemTime>) -> String {
    let format = |time: SystemTime| {
        let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        OffsetDateTime::UNIX_EPOCH.checked_add(elapsed.try_into().ok()?)?.format(&Rfc3339).ok()
    };
    time.and_then(format).unwrap_or_else(|| "0001-01-01T00:00:00Z".to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        let at = |days: u64, millis| {
            rfc3339(Some(UNIX_EPOCH + Duration::from_secs(86_400 * days) + Duration::from_millis(millis)))
        };
        assert_eq!(rfc3339(None), "0001-01-01T00:00:00Z");
        assert_eq!(at(0, 0), "1970-01-01T00:00:00Z");
        assert_eq!(at(20_454, 61_250), "2026-01-01T00:01:01.25Z");
        assert_eq!(at(20_454 + 31 + 28, 0), "2026-03-01T00:00:00Z");
        assert_eq!(at(20_454 + 365 + 365 + 59, 0), "2028-02-29T00:00:00Z");
    }
}
