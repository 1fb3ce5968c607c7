//! Closes the consumers and monitoring servers of a worker thread when it ends. Deno runs no finalizers then, so the
//! consumers would never be dropped. A server would keep its port even if it were dropped.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use cursus_bindings_common::{Client, MonitoringServer, Timeout, runtime};
use napi::Env;

/// The consumers and servers of one JavaScript environment. It does not keep a consumer from being garbage collected.
#[derive(Clone, Default)]
pub(crate) struct Cleanup {
    clients: Rc<RefCell<Vec<Weak<Client>>>>,
    servers: Rc<RefCell<Vec<Rc<MonitoringServer>>>>,
}

impl Cleanup {
    pub(crate) fn new(env: &Env) -> napi::Result<Self> {
        let cleanup = Self::default();
        env.add_env_cleanup_hook(cleanup.clone(), |cleanup| cleanup.close_all())?;
        Ok(cleanup)
    }

    pub(crate) fn add_client(&self, client: &Arc<Client>) {
        let mut clients = self.clients.borrow_mut();
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(client));
    }

    pub(crate) fn add_server(&self, server: &Rc<MonitoringServer>) {
        self.servers.borrow_mut().push(Rc::clone(server));
    }

    pub(crate) fn remove_server(&self, server: &Rc<MonitoringServer>) {
        self.servers.borrow_mut().retain(|other| !Rc::ptr_eq(other, server));
    }

    fn close_all(&self) {
        for server in self.servers.take() {
            server.close();
        }
        for client in self.clients.take().iter().filter_map(Weak::upgrade) {
            if let (Ok(closing), Ok(runtime)) = (client.close(Timeout::CLOSE), runtime::handle()) {
                runtime.spawn(closing);
            }
        }
    }
}
