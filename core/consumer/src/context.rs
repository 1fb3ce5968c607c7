//! The services that the engine's components share.

use std::sync::Arc;
use std::time::Duration;

use cursus_nonpoison::Mutex;
use futures_util::{FutureExt, future::BoxFuture};
use tokio_util::task::TaskTracker;

use crate::protocol::{LocalScratchGroups, Negotiator};
use crate::shared::Shared;
use crate::transport::ConnectionPool;
use crate::writer::WriteRoutes;
use crate::{absence::Absence, sightings::Subject};

pub(crate) struct Context {
    pub(crate) shared: Arc<Shared>,
    pub(crate) pool: Arc<ConnectionPool>,
    pub(crate) negotiator: Arc<Negotiator>,
    pub(crate) scratch_groups: LocalScratchGroups,
    pub(crate) write_routes: WriteRoutes,
    /// The denials of cooperative groups. They outlive a group session, which may end with each failed join.
    pub(crate) cooperative_support: Mutex<Absence>,
    /// The fetcher, connection and lookup tasks, so that `close` can wait for them.
    pub(crate) tasks: TaskTracker,
}

impl Context {
    pub(crate) fn new(
        shared: Arc<Shared>,
        pool: Arc<ConnectionPool>,
        negotiator: Arc<Negotiator>,
        tasks: TaskTracker,
    ) -> Self {
        Self {
            shared,
            pool,
            negotiator,
            scratch_groups: LocalScratchGroups::default(),
            write_routes: WriteRoutes::default(),
            cooperative_support: Mutex::new(Absence::of(Subject::CooperativeGroups)),
            tasks,
        }
    }
}

impl std::ops::Deref for Context {
    type Target = Shared;
    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// Runs a component's futures on the engine task. The engine routes each output back to the component, or drops it if the
/// component no longer exists.
pub(crate) struct Spawner<T>(Arc<dyn Fn(BoxFuture<'static, T>) + Send + Sync>);

impl<T: Send + 'static> Spawner<T> {
    pub(crate) fn new(submit: impl Fn(BoxFuture<'static, T>) + Send + Sync + 'static) -> Self {
        Self(Arc::new(submit))
    }

    /// Returns a spawner for a child component. `wrap` converts each of the child's outputs to this spawner's
    /// output type, so that the engine can route it back to the child.
    pub(crate) fn child<C: Send + 'static>(&self, wrap: impl Fn(C) -> T + Copy + Send + Sync + 'static) -> Spawner<C> {
        let submit = Arc::clone(&self.0);
        Spawner::new(move |future| submit(future.map(wrap).boxed()))
    }

    pub(crate) fn spawn(&self, future: impl Future<Output = T> + Send + 'static) {
        (self.0)(future.boxed());
    }

    pub(crate) fn after(&self, delay: Duration, output: T) {
        self.spawn(tokio::time::sleep(delay).map(|()| output));
    }
}
