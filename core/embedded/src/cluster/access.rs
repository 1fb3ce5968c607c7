//! Configures TLS, authentication, permissions and request compression.

use std::collections::BTreeSet;
use std::path::Path;

use cursus_wire::compression::Compression;

use super::handle::Cluster;
use super::lookup;
use crate::certificates::{self, Certificate, Clients};
use crate::error::ControlError;
use crate::state::access::User;

impl Cluster {
    /// Requires TLS on new connections, with newly generated certificates. Writes the trust root `ca.pem` to `folder`,
    /// and `client.pem` and `client.key` for mutual TLS.
    ///
    /// # Errors
    ///
    /// The folder is not writable, or the cluster was stopped.
    pub fn use_tls(&self, folder: impl AsRef<Path>, shown: Certificate, clients: Clients) -> Result<(), ControlError> {
        self.check_running()?;
        let folder = folder.as_ref();
        let options = self.options();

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

    /// Turns on authentication, and adds a principal or replaces its token. The permissions are `topic.read`,
    /// `topic.write`, `group`, `transaction` and `admin`; `*` or an empty list grants all of them.
    ///
    /// # Errors
    ///
    /// The cluster was stopped.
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

    /// Removes a principal, whose further requests that need a permission are rejected. Authentication stays on or off.
    ///
    /// # Errors
    ///
    /// The cluster was stopped.
    pub fn remove_user(&self, principal: &str) -> Result<(), ControlError> {
        self.control(|state| {
            if let Some(users) = &mut state.access.users {
                users.remove(principal);
            }
            Ok(())
        })
    }

    /// Lets only these principals read and write a topic. Each list is comma-separated. `*` means any authenticated
    /// principal.
    ///
    /// # Errors
    ///
    /// No such topic, or the cluster was stopped.
    pub fn restrict_topic(&self, topic: &str, readers: &str, writers: &str) -> Result<(), ControlError> {
        self.control(|state| {
            lookup::topic(state, topic)?;
            if let Some(found) = state.topics.get_mut(topic) {
                found.policy.auth = "acl".to_owned();
                found.policy.read_acl = readers.to_owned();
                found.policy.write_acl = writers.to_owned();
            }
            Ok(())
        })
    }

    /// Requires requests to use this compression. No effect on Wire v2, where the client chooses.
    ///
    /// # Errors
    ///
    /// The cluster was stopped.
    pub fn use_compression(&self, compression: Compression) -> Result<(), ControlError> {
        self.control(|state| {
            state.access.compression = compression;
            Ok(())
        })
    }
}
