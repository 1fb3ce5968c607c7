//! Builds the TLS client configuration from the `tls_*` settings.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, InvalidDnsNameError, PrivateKeyDer, ServerName};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, RootCertStore};

use super::Settings;
use super::files::{self, Contents};
use super::verifier::PinningVerifier;
use crate::error::{Error, ErrorKind, Result};

/// The size limit of a PEM file, which is enough for more than a thousand CA certificates.
const MAX_PEM_FILE: u64 = 8 << 20;

/// OpenSSL's own format may restrict what a certificate is trusted for. rustls cannot apply that, and skips the block.
const SKIPPED_BLOCK: &str = "it has a TRUSTED CERTIFICATE block, which is OpenSSL's own format and is not read. Convert \
                             each such block with `openssl x509 -in trusted.pem -out plain.pem`";

const UNUSABLE_KEY: &str = "its key is damaged, or of an unsupported type: use RSA with 2048 to 8192 bits, ECDSA with \
                            P-256, P-384 or P-521, or Ed25519";

const VERSION_1: &str = "its first certificate is X.509 version 1, and version 3 is required. Write the line \
                         extendedKeyUsage=clientAuth to client.ext, and sign the request again with \
                         `openssl x509 -req -extfile client.ext` and your other options";

/// The contents of the configured TLS files. Without a CA file, the system's trust store is used.
#[derive(Clone, PartialEq)]
pub(crate) struct TlsFiles {
    ca: Option<Contents>,
    identity: Option<ClientIdentity>,
}

impl TlsFiles {
    /// Explains why a certificate in the CA file was skipped, if one was.
    pub(crate) fn skipped_authority(&self) -> Option<&'static str> {
        has_skipped_block(self.ca.as_ref()?).then_some(SKIPPED_BLOCK)
    }
}

fn has_skipped_block(pem: &[u8]) -> bool {
    pem.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"-----BEGIN TRUSTED CERTIFICATE-----"))
}

fn is_version_1(error: &CertificateError) -> bool {
    let CertificateError::Other(other) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::UnsupportedCertVersion))
}

/// The client certificate and its private key, in PEM format.
#[derive(Clone, PartialEq)]
struct ClientIdentity {
    cert: Contents,
    key: Contents,
}

/// Parses a host for certificate matching, without the trailing dot of a fully qualified name.
pub(crate) fn server_name(name: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    ServerName::try_from(name.trim_end_matches('.').to_owned())
}

pub(crate) struct TlsLoader<'a> {
    pub(crate) settings: &'a Settings,
}

impl TlsLoader<'_> {
    /// Checks that the server name and the files are usable.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(name) = self.settings.tls_server_name() {
            let reason = "which is not a valid host name: give the host without a port";
            let message = || format!("{}={name:?}, {reason}", self.settings.spelled("tls_server_name"));
            server_name(name).map_err(|_| Error::new(ErrorKind::InvalidSetting, message()))?;
        }
        self.config(&self.read()?).map(drop)
    }

    pub(crate) fn read(&self) -> Result<TlsFiles> {
        let settings = &self.settings;
        let read = |name: &'static str, path: Option<&str>| {
            let Some(path) = path else { return Ok(None) };
            files::read_pem(path, MAX_PEM_FILE).map(Some).map_err(|reason| self.file_error(name, &reason))
        };
        let cert = read("tls_cert_file", settings.tls_cert_file())?;
        let key = read("tls_key_file", settings.tls_key_file())?;
        let ca = read("tls_ca_file", settings.tls_ca_file())?;
        let identity = cert.zip(key).map(|(cert, key)| ClientIdentity { cert, key });
        Ok(TlsFiles { ca, identity })
    }

    pub(crate) fn config(&self, files: &TlsFiles) -> Result<ClientConfig> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let versions = if self.settings.tls_min_version() == "1.3" { &[&TLS13][..] } else { &[&TLS13, &TLS12] };
        let (roots, pinned) = self.trusted(files)?;
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
        let verifier = verifier.map_err(|error| self.file_error("tls_ca_file", &error.to_string()))?;

        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions);
        let builder = builder.map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))?;
        let verifier = Arc::new(PinningVerifier::new(verifier, pinned));
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);

        let Some(ClientIdentity { cert, key }) = &files.identity else { return Ok(builder.with_no_client_auth()) };
        let chain = self.certificates("tls_cert_file", cert)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
            self.file_error(
                "tls_key_file",
                "it has no private key in PEM format. Decrypt a password-protected key with openssl pkey first",
            )
        })?;
        builder.with_client_auth_cert(chain, key).map_err(|error| self.identity_error(&error, cert))
    }

    /// Explains why the client certificate or its key was rejected.
    fn identity_error(&self, error: &rustls::Error, cert: &[u8]) -> Error {
        if let rustls::Error::InvalidCertificate(error) = error {
            let reason = if is_version_1(error) { VERSION_1 } else { "its first certificate is damaged" };
            return self.file_error("tls_cert_file", reason);
        }
        if matches!(error, rustls::Error::InconsistentKeys(_)) && has_skipped_block(cert) {
            return self.file_error("tls_cert_file", SKIPPED_BLOCK);
        }
        if matches!(error, rustls::Error::InconsistentKeys(_)) {
            let reason = format!("it isn't the key of {}: {error}", self.settings.spelled("tls_cert_file"));
            return self.file_error("tls_key_file", &reason);
        }
        self.file_error("tls_key_file", UNUSABLE_KEY)
    }

    /// Returns the trust roots, and the certificates of the CA file. Without a CA file, the roots come from the
    /// system's trust store, and the list of certificates is empty.
    fn trusted(&self, files: &TlsFiles) -> Result<(RootCertStore, Vec<CertificateDer<'static>>)> {
        let mut roots = RootCertStore::empty();
        let Some(ca) = &files.ca else {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs);
            if roots.is_empty() {
                let reason = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
                let message = format!(
                    "the system's trust store has no certificate authorities{reason}. Set {}",
                    self.settings.spelled("tls_ca_file")
                );
                return Err(Error::new(ErrorKind::InvalidSetting, message));
            }
            return Ok((roots, Vec::new()));
        };

        let pinned = self.certificates("tls_ca_file", ca)?;
        for certificate in &pinned {
            roots.add(certificate.clone()).map_err(|error| self.file_error("tls_ca_file", &error.to_string()))?;
        }
        Ok((roots, pinned))
    }

    fn certificates(&self, name: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
        let found: std::result::Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        match found {
            Ok(found) if !found.is_empty() => Ok(found),
            Ok(_) if has_skipped_block(pem) => Err(self.file_error(name, SKIPPED_BLOCK)),
            Ok(_) => {
                Err(self.file_error(name, "it has no certificate in PEM format: no -----BEGIN CERTIFICATE----- line"))
            }
            Err(_) => Err(self.file_error(name, "a certificate in it is damaged or truncated")),
        }
    }

    fn file_error(&self, name: &'static str, reason: &str) -> Error {
        let settings = &self.settings;
        let path = match name {
            "tls_ca_file" => settings.tls_ca_file(),
            "tls_cert_file" => settings.tls_cert_file(),
            _ => settings.tls_key_file(),
        };
        files::file_error(settings, name, path.unwrap_or_default(), reason)
    }
}
