//! Generates a certificate authority and TLS certificates for a cluster.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde::Deserialize;

/// The certificate that brokers present: a valid one, or one with a defect that clients must reject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Certificate {
    /// Signed by the authority in `ca.pem`, for the brokers' host names and IP addresses.
    #[default]
    Valid,
    /// Like `Valid`, but expired in 2021.
    Expired,
    /// Like `Valid`, but not valid before 2100.
    NotYetValid,
    /// Like `Valid`, but issued for `elsewhere.example`.
    OtherHost,
    /// Signed by an authority that isn't in `ca.pem`.
    UnknownAuthority,
    /// Self-signed, as by `openssl req -x509`. `ca.pem` contains the certificate itself.
    SelfSigned,
}

/// Whether brokers require a TLS client certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Clients {
    /// No client certificate is required, as with real brokers.
    #[default]
    Anyone,
    /// Clients must present `client.pem`, as a proxy with mutual TLS would require.
    Known,
}

/// A certificate authority: its certificate in PEM, and the key with which it signs.
struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate with its key, in PEM.
struct Signed {
    certificate: String,
    key: String,
}

fn parameters(names: Vec<String>, called: &str, years: (i32, i32)) -> Result<CertificateParams, rcgen::Error> {
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name.push(DnType::CommonName, called);
    parameters.not_before = date_time_ymd(years.0, 1, 1);
    parameters.not_after = date_time_ymd(years.1, 1, 1);
    Ok(parameters)
}

impl Authority {
    fn new(called: &str) -> Result<Self, rcgen::Error> {
        let mut parameters = parameters(Vec::new(), called, (2020, 2200))?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        let pem = parameters.self_signed(&key)?.pem();
        Ok(Self { pem, issuer: Issuer::new(parameters, key) })
    }

    fn sign(&self, names: Vec<String>, called: &str, years: (i32, i32)) -> Result<Signed, rcgen::Error> {
        let key = KeyPair::generate()?;
        let certificate = parameters(names, called, years)?.signed_by(&key, &self.issuer)?;
        Ok(Signed { certificate: certificate.pem(), key: key.serialize_pem() })
    }
}

/// Creates the TLS configuration for these hosts. Writes the trust root `ca.pem` and the client identity `client.pem`
/// and `client.key` to `folder`.
pub(crate) fn make(
    folder: &Path,
    hosts: Vec<String>,
    shown: Certificate,
    clients: Clients,
) -> io::Result<Arc<ServerConfig>> {
    let made = || -> Result<_, rcgen::Error> {
        let authority = Authority::new("Embedded Cursus cluster")?;
        let client = authority.sign(Vec::new(), "client", (2020, 2200))?;
        let broker = match shown {
            Certificate::Valid => authority.sign(hosts, "broker", (2020, 2200))?,
            Certificate::Expired => authority.sign(hosts, "broker", (2020, 2021))?,
            Certificate::NotYetValid => authority.sign(hosts, "broker", (2100, 2200))?,
            Certificate::OtherHost => authority.sign(vec!["elsewhere.example".to_owned()], "broker", (2020, 2200))?,
            Certificate::UnknownAuthority => {
                Authority::new("Untrusted authority")?.sign(hosts, "broker", (2020, 2200))?
            }
            Certificate::SelfSigned => {
                let mut parameters = parameters(hosts, "broker", (2020, 2200))?;
                parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                let key = KeyPair::generate()?;
                Signed { certificate: parameters.self_signed(&key)?.pem(), key: key.serialize_pem() }
            }
        };
        Ok((authority, client, broker))
    };

    let (authority, client, broker) = made().map_err(io::Error::other)?;
    let trusted = if shown == Certificate::SelfSigned { &broker.certificate } else { &authority.pem };
    std::fs::write(folder.join("ca.pem"), trusted)?;
    std::fs::write(folder.join("client.pem"), &client.certificate)?;
    std::fs::write(folder.join("client.key"), &client.key)?;

    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).map_err(io::Error::other);
    let provider = Arc::new(default_provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let builder = if clients == Clients::Known {
        let mut known = RootCertStore::empty();
        known.add(der(&authority.pem)?).map_err(io::Error::other)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(known), provider).build();
        builder.with_client_cert_verifier(verifier.map_err(io::Error::other)?)
    } else {
        builder.with_no_client_auth()
    };
    let key = PrivateKeyDer::from_pem_slice(broker.key.as_bytes()).map_err(io::Error::other)?;
    let config = builder.with_single_cert(vec![der(&broker.certificate)?], key).map_err(io::Error::other)?;
    Ok(Arc::new(config))
}
