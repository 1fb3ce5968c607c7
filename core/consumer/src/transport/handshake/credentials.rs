//! The principal and its token, which can be rotated while the consumer runs.

use std::collections::VecDeque;

use cursus_nonpoison::Mutex;
use cursus_wire::Principal;
use cursus_wire::command::Auth;
use cursus_wire::name::Secret;

use super::error::HandshakeError;
use super::reloader::FileReloader;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{Settings, incomplete_credentials, read_token};

/// How many tokens are kept for redaction. A broker's error may quote an earlier token.
const REMEMBERED: usize = 4;

pub(crate) struct Credentials {
    principal: Principal,
    /// The current token and its predecessors, newest first.
    tokens: Mutex<VecDeque<Secret>>,
    settings: Settings,
    reloader: FileReloader,
}

impl Credentials {
    /// Returns `None` if no principal is configured.
    pub(crate) fn new(settings: &Settings) -> Option<Self> {
        let tokens = Mutex::new(settings.auth_token().cloned().into_iter().collect());
        Some(Self {
            principal: settings.login()?.clone(),
            tokens,
            settings: settings.clone(),
            reloader: FileReloader::default(),
        })
    }

    /// Sets the token for new connections. Fails if the token is invalid or comes from a file.
    pub(crate) fn set_token(&self, token: &str) -> Result<()> {
        let name = self.settings.spelled("auth_token");
        if self.settings.auth_token_file().is_some() {
            let file = self.settings.spelled("auth_token_file");
            let message = format!(
                "the token comes from {file}, which is read again for each connection: write the new token there"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        let token = Secret::new("the token", token.trim())
            .map_err(|problem| Error::new(ErrorKind::InvalidArgument, format!("{name} is not accepted: {problem}")))?;
        self.remember(token);
        Ok(())
    }

    fn remember(&self, token: Secret) {
        let mut tokens = self.tokens.lock();
        if tokens.front() != Some(&token) {
            tokens.push_front(token);
            tokens.truncate(REMEMBERED);
        }
    }

    /// Builds the AUTH request. A token file is read again; if that fails, for example during its replacement, the last
    /// token is used.
    pub(super) async fn command(&self) -> Result<Auth, HandshakeError> {
        if let Some(path) = self.settings.auth_token_file().map(str::to_owned) {
            let settings = self.settings.clone();
            match self.reloader.run(move || read_token(&settings, &path)).await {
                Ok(token) => self.remember(token),
                // There is no earlier token to fall back to. The file was valid when the settings were built, so treat
                // the failure as temporary.
                Err(reason) if self.tokens.lock().is_empty() => return Err(HandshakeError::Retryable(reason)),
                Err(reason) => self.reloader.warn_once(&format!("using the previous token: {reason}")),
            }
        }

        let Some(token) = self.tokens.lock().front().cloned() else {
            return Err(HandshakeError::Settings(incomplete_credentials(&self.settings)));
        };
        Ok(Auth { principal: self.principal.clone(), token })
    }

    /// Replaces the tokens in a broker's message with a placeholder.
    pub(super) fn redact(&self, text: &str) -> String {
        self.tokens.lock().iter().fold(text.to_owned(), |text, token| text.replace(token.expose(), "<secret>"))
    }
}
