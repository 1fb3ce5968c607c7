//! The TLS handshake, with a cached client configuration.

use std::io;
use std::sync::Arc;

use cursus_net::Socket;
use cursus_nonpoison::Mutex;
use rustls::ClientConfig;
use tokio_rustls::TlsConnector;

use super::error::HandshakeError;
use super::reloader::FileReloader;
use super::tls_errors::{classify, is_about_certificates, is_untrusted};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{Settings, TlsFiles, TlsLoader, server_name};

/// Starts TLS on new connections. The certificate and key files are read again for each connection, so certificates can
/// be renewed while the consumer runs.
pub(crate) struct Tls {
    settings: Settings,
    loaded: Mutex<Option<Loaded>>,
    reloader: FileReloader,
}

/// A client configuration and the file contents that it was built from.
#[derive(Clone)]
struct Loaded {
    files: TlsFiles,
    config: Arc<ClientConfig>,
    /// Set when a handshake with this configuration failed on a certificate. The configuration is then rebuilt, because
    /// the system's trust store may have changed.
    is_stale: bool,
}

impl Tls {
    /// Returns `None` if TLS is off.
    pub(crate) fn new(settings: &Settings) -> Option<Self> {
        settings.tls().then(|| Self {
            settings: settings.clone(),
            loaded: Mutex::default(),
            reloader: FileReloader::default(),
        })
    }

    /// Performs the TLS handshake.
    pub(super) async fn secure(
        self: &Arc<Self>,
        socket: Box<dyn Socket>,
        host: &str,
    ) -> Result<Box<dyn Socket>, HandshakeError> {
        let name = self.settings.tls_server_name().unwrap_or(host);
        let server = server_name(name).map_err(|_| {
            let setting = self.settings.spelled("tls_server_name");
            let message = format!("{name:?} is not a valid TLS server name: set {setting}");
            HandshakeError::Settings(Error::new(ErrorKind::Tls, message))
        })?;

        let this = Arc::clone(self);
        let loaded = self.reloader.run(move || this.load()).await;
        let config = loaded.or_else(|reason| self.previous_config(reason))?;
        match TlsConnector::from(config).connect(server, socket).await {
            Ok(socket) => Ok(Box::new(socket)),
            Err(error) => Err(self.classify(&error)),
        }
    }

    fn classify(&self, error: &io::Error) -> HandshakeError {
        if is_about_certificates(error)
            && let Some(loaded) = &mut *self.loaded.lock()
        {
            loaded.is_stale = true;
        }
        if is_untrusted(error)
            && let Some(error) = self.skipped_authority_error()
        {
            return HandshakeError::Settings(error);
        }
        match classify(error, &self.settings) {
            Some(error) => error,
            None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                let tls = self.settings.spelled("tls");
                HandshakeError::Retryable(format!(
                    "the broker closed the connection during the TLS handshake. If this persists, it does not use TLS: unset {tls}"
                ))
            }
            None => HandshakeError::Retryable(error.to_string()),
        }
    }

    fn skipped_authority_error(&self) -> Option<Error> {
        let reason = self.loaded.lock().as_ref()?.files.skipped_authority()?;
        let setting = self.settings.spelled("tls_ca_file");
        let file = self.settings.tls_ca_file()?;
        let message = format!(
            "the broker's certificate isn't signed by an authority that was read from {setting}={file:?}: {reason}"
        );
        Some(Error::new(ErrorKind::Tls, message))
    }

    /// Falls back to the last configuration while the files are unusable, for example during their replacement.
    fn previous_config(&self, reason: String) -> std::result::Result<Arc<ClientConfig>, HandshakeError> {
        let Some(loaded) = &*self.loaded.lock() else { return Err(HandshakeError::Retryable(reason)) };
        self.reloader.warn_once(&format!("using the previous certificates: {reason}"));
        Ok(Arc::clone(&loaded.config))
    }

    fn load(&self) -> Result<Arc<ClientConfig>> {
        let loader = TlsLoader { settings: &self.settings };
        let files = loader.read()?;
        // Reuse the configuration if the files are unchanged, because it holds the cache for TLS session resumption.
        if let Some(loaded) = &*self.loaded.lock()
            && loaded.files == files
            && !loaded.is_stale
        {
            return Ok(Arc::clone(&loaded.config));
        }

        let config = Arc::new(loader.config(&files)?);
        *self.loaded.lock() = Some(Loaded { files, config: Arc::clone(&config), is_stale: false });
        Ok(config)
    }
}
