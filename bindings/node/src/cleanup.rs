//! Closes the consumers of a worker thread when it ends. Deno runs no finalizers then, so they would never be dropped.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use cursus_bindings_common::{Client, Timeout, runtime};
use napi::Env;

/// The consumers of one JavaScript environment. It does not keep them from being garbage collected.
#[derive(Clone, Default)]
pub(crate) struct Cleanup(Rc<RefCell<Vec<Weak<Client>>>>);

impl Cleanup {
    pub(crate) fn new(env: &Env) -> napi::Result<Self> {
        let cleanup = Self::default();
        env.add_env_cleanup_hook(cleanup.clone(), |cleanup| cleanup.close_all())?;
        Ok(cleanup)
    }

    pub(crate) fn add(&self, client: &Arc<Client>) {
        let mut clients = self.0.borrow_mut();
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(client));
    }

    fn close_all(&self) {
        for client in self.0.take().iter().filter_map(Weak::upgrade) {
            if let (Ok(closing), Ok(runtime)) = (client.close(Timeout::CLOSE), runtime::handle()) {
                runtime.spawn(closing);
            }
        }
    }
}
