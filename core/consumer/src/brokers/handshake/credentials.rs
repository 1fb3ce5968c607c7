//! Who we are to a broker: a name, and a token that can change while the consumer runs.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_wire::Principal;
use cursus_wire::command::Auth;
use cursus_wire::name::Secret;

use super::files::{self, Reading};
use super::refusal::Refusal;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::Settings;

/// The most that a file with a token may hold: the token, and white space around it.
const LONGEST_FILE: u64 = 8 << 10;

/// How many tokens are remembered, so as to be hidden: brokers may quote one of before.
const REMEMBERED: usize = 4;

pub(crate) struct Credentials {
    principal: Principal,
    /// What was given last, and before that; where the token comes from a file, what that held when it was read. The newest is the first.
    tokens: Mutex<VecDeque<Secret>>,
    settings: Settings,
    reading: Reading,
}

impl Credentials {
    /// Nothing where the settings have none.
    pub(crate) fn new(settings: &Settings) -> Option<Self> {
        let tokens = Mutex::new(settings.auth_token().cloned().into_iter().collect());
        Some(Self {
            principal: settings.login()?.clone(),
            tokens,
            settings: settings.clone(),
            reading: Reading::default(),
        })
    }

    /// Looks whether there is a token.
    ///
    /// Errors: [`ErrorKind::InvalidSetting`] for a file that has none.
    pub(crate) fn check(&self) -> Result<()> {
        self.settings.auth_token_file().map_or(Ok(()), |path| read(&self.settings, path).map(drop))
    }

    /// From the next connection on this token is sent.
    ///
    /// Errors: [`ErrorKind::InvalidState`] where it comes from a file.
    pub(crate) fn set_token(&self, token: &str) -> Result<()> {
        let name = self.settings.spelled("auth_token");
        if self.settings.auth_token_file().is_some() {
            let file = self.settings.spelled("auth_token_file");
            let message =
                format!("the token comes from {file}, which is read again for each connection: write it there");
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        let token = Secret::new("the token", token.trim())
            .map_err(|problem| Error::new(ErrorKind::InvalidArgument, format!("{name} is not accepted: {problem}")))?;
        self.take(token);
        Ok(())
    }

    fn tokens(&self) -> MutexGuard<'_, VecDeque<Secret>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, token: Secret) {
        let mut tokens = self.tokens();
        if tokens.front() != Some(&token) {
            tokens.push_front(token);
            tokens.truncate(REMEMBERED);
        }
    }

    /// What a broker is told. A file is read again; where that can't be, as while it is being replaced, what it held before counts.
    pub(super) async fn command(&self) -> Result<Auth, Refusal> {
        if let Some(path) = self.settings.auth_token_file().map(str::to_owned) {
            let settings = self.settings.clone();
            match self.reading.run(move || read(&settings, &path)).await {
                Ok(token) => self.take(token),
                // It could be used when the consumer was made.
                Err(why) if self.tokens().is_empty() => return Err(Refusal::Passing(why)),
                Err(why) => self.reading.tell(&format!("the token of before is used: {why}")),
            }
        }
        let token = self.tokens().front().cloned().ok_or_else(|| Refusal::Settings(incomplete(&self.settings)))?;
        Ok(Auth { principal: self.principal.clone(), token })
    }

    /// A broker's text without the token, which it may have quoted.
    pub(super) fn hide(&self, text: &str) -> String {
        self.tokens().iter().fold(text.to_owned(), |text, token| text.replace(token.expose(), "<secret>"))
    }
}

pub(crate) fn incomplete(settings: &Settings) -> Error {
    let (principal, token, file) =
        (settings.spelled("principal"), settings.spelled("auth_token"), settings.spelled("auth_token_file"));
    let message = format!("{principal} and a token belong together: give {principal}, and either {token} or {file}");
    Error::new(ErrorKind::InvalidSetting, message)
}

/// The token that a file holds, without the line's end that editors leave.
fn read(settings: &Settings, path: &str) -> Result<Secret> {
    // Who gives the token instead of a file has told a secret, slashes and all: only of a folder that exists is said that it was looked there.
    let folder = Path::new(path).ancestors().skip(1).find(|folder| folder.is_dir()).unwrap_or(Path::new("/"));
    let wrong = |why: &str| files::wrong(settings, "auth_token_file", &format!(" in {folder:?}"), why);
    let held = files::read(path, LONGEST_FILE).map_err(|why| wrong(&why))?;
    let text = std::str::from_utf8(&held).map_err(|_| wrong("it isn't text"))?;
    Secret::new("the token in it", text.trim()).map_err(|problem| wrong(&problem.to_string()))
}
