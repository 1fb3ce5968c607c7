//! The native monitoring server. `node/src/exporters/monitoring-server.ts` wraps and documents it.

use std::rc::Rc;

use cursus_bindings_common::MonitoringServer as CommonServer;
use napi::Env;
use napi::bindgen_prelude::ClassInstance;
use napi_derive::napi;

use crate::cleanup::Cleanup;
use crate::consumer::Consumer;
use crate::hooks::{cleanup, enter};

#[napi]
pub struct MonitoringServer {
    server: Rc<CommonServer>,
    cleanup: Cleanup,
}

#[napi]
impl MonitoringServer {
    #[napi(constructor, ts_args_type = "consumers: Consumer[], address: string")]
    pub fn new(env: &Env, consumers: Vec<ClassInstance<'_, Consumer>>, address: String) -> napi::Result<Self> {
        let cleanup = cleanup(env)?;
        let clients: Vec<_> = consumers.iter().map(|consumer| consumer.client()).collect();
        let server = Rc::new(enter(env, || CommonServer::start(&clients, &address))?);
        cleanup.add_server(&server);
        Ok(Self { server, cleanup })
    }

    #[napi(getter)]
    pub fn address(&self) -> String {
        self.server.address().to_owned()
    }

    #[napi]
    pub fn close(&self, env: &Env) -> napi::Result<()> {
        self.cleanup.remove_server(&self.server);
        enter(env, || {
            self.server.close();
            Ok(())
        })
    }
}
