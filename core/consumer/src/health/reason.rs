//! Texts that may quote an application's error. Its message can contain a secret, such as a URL with a token.

/// Selects one of a [`Reason`]'s texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wording {
    /// For the application and its log.
    Full,
    /// For the monitoring server, which has no authentication. An error's type, code and location replace its message.
    Public,
}

/// Why something fails, in both wordings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reason {
    full: String,
    public: String,
}

impl Reason {
    pub(crate) fn new(text: impl Fn(Wording) -> String) -> Self {
        Self { full: text(Wording::Full), public: text(Wording::Public) }
    }

    /// For a text that quotes no error of the application.
    pub(crate) fn plain(text: &str) -> Self {
        Self::new(|_| text.to_owned())
    }

    pub(crate) fn text(&self, wording: Wording) -> &str {
        match wording {
            Wording::Full => &self.full,
            Wording::Public => &self.public,
        }
    }
}
