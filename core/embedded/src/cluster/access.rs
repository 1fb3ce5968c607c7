//! What brokers expect of those who connect: TLS, credentials, permissions, compressed requests.

use std::collections::BTreeSet;
use std::path::Path;

use cursus_wire::compression::Compression;

use super::finding;
use super::handle::Cluster;
use crate::certificates::{self, Certificate, Clients};
use crate::error::ControlError;
use crate::state::access::User;

impl Cluster {
    /// From now on the brokers speak TLS on new connections, with new certificates. Three files are written to the folder: `ca.pem`, whom a
    /// client has to trust; `client.pem` and `client.key`, its own certificate, where brokers ask for one.
    ///
    /// # Errors
    ///
    /// The folder can't be written to.
    pub fn use_tls(&self, folder: impl AsRef<Path>, shown: Certificate, clients: Clients) -> Result<(), ControlError> {
        self.check_runs()?;
        let (folder, options) = (folder.as_ref(), self.options());
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned(), options.host.to_string()];
        let advertised =
            options.advertised.values().filter_map(|address| address.rsplit_once(':')).map(|(host, _)| host.to_owned());
        let hosts: BTreeSet<_> = hosts.into_iter().chain(options.advertised_host.clone()).chain(advertised).collect();
        let config = certificates::make(folder, hosts.into_iter().collect(), shown, clients);
        let config =
            config.map_err(|source| ControlError::Certificates { folder: folder.display().to_string(), source })?;
        self.control(|state| {
            state.access.tls = Some(config);
            Ok(())
        })
    }

    /// From now on the brokers ask everybody who it is, and this is somebody whom they know, or know by another token now. What it may do
    /// is a list of `topic.read`, `topic.write`, `group`, `transaction` and `admin`; everything where it is empty.
    pub fn set_user<P: Into<String>>(
        &self,
        principal: &str,
        token: &str,
        permissions: impl IntoIterator<Item = P>,
    ) -> Result<(), ControlError> {
        let user = User { token: token.to_owned(), permissions: permissions.into_iter().map(Into::into).collect() };
        self.control(|state| {
            state.access.users.get_or_insert_default().insert(principal.to_owned(), user);
            Ok(())
        })
    }

    /// Forgets somebody. Whoever speaks for it is refused from now on.
    pub fn remove_user(&self, principal: &str) -> Result<(), ControlError> {
        self.control(|state| {
            state.access.users.get_or_insert_default().remove(principal);
            Ok(())
        })
    }

    /// From now on only these may read a topic, and only those write to it; `*` is everybody whom brokers know.
    ///
    /// # Errors
    ///
    /// There is no such topic.
    pub fn restrict_topic(&self, topic: &str, readers: &str, writers: &str) -> Result<(), ControlError> {
        self.control(|state| {
            finding::topic(state, topic)?;
            if let Some(found) = state.topics.get_mut(topic) {
                found.policy.auth = "acl".to_owned();
                (found.policy.read_acl, found.policy.write_acl) = (readers.to_owned(), writers.to_owned());
            }
            Ok(())
        })
    }

    /// From now on the brokers take only requests that are compressed like this. No effect on Wire v2, where
    /// the client chooses the compression.
    pub fn use_compression(&self, compression: Compression) -> Result<(), ControlError> {
        self.control(|state| {
            state.access.compression = compression;
            Ok(())
        })
    }
}
