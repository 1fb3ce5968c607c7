//! Why a connection that was made can't be used.

use std::fmt;

use crate::error::Error;

#[derive(Debug)]
pub(crate) enum Refusal {
    /// It may work the next time.
    Passing(String),
    /// The broker closed the connection without sending a byte, as it does if it speaks another wire version.
    ClosedSilently(String),
    /// The broker accepted the connection but did not answer the handshake.
    TimedOut(String),
    /// The broker answered, and as long as nobody changes a setting, here or there, it answers the same.
    Settings(Error),
    /// The same, and it would be so with every broker.
    Final(Error),
}

impl Refusal {
    /// What to say of a host that refuses at several addresses: what stays so, and otherwise what came last.
    pub(in crate::brokers) fn or(self, later: Self) -> Self {
        let is_permanent = |refusal: &Self| matches!(refusal, Self::Settings(_) | Self::Final(_));
        if is_permanent(&self) && !is_permanent(&later) { self } else { later }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passing(why) | Self::ClosedSilently(why) | Self::TimedOut(why) => f.write_str(why),
            Self::Settings(error) | Self::Final(error) => write!(f, "{error}"),
        }
    }
}

impl From<String> for Refusal {
    fn from(why: String) -> Self {
        Self::Passing(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn a_dead_address_of_a_host_doesn_t_hide_what_is_wrong_at_another() {
        let wrong = || Refusal::Settings(Error::new(ErrorKind::Tls, "it expired"));
        let dead = || Refusal::Passing("connection refused".to_owned());
        for refusal in [dead().or(wrong()), wrong().or(dead()), dead().or(wrong()).or(dead())] {
            assert!(matches!(refusal, Refusal::Settings(_)), "{refusal}");
        }
        assert!(matches!(dead().or(dead()), Refusal::Passing(_)));
    }
}
