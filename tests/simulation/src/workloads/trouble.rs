//! The faults of the brokers and the network that a workload can have.

use tokio::time::{Duration, sleep};

use super::{STEP, ledger::Ledger};
use crate::Scene;

/// A condition in which replies are late or missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// Together, the brokers build only this many bytes of replies a second.
    SlowBrokers(u64),
    /// After a third of the backlog, a broker that does not coordinate the group is unreachable for this long. Its
    /// connections stay open.
    SilentBroker(Duration),
    /// After a third of the backlog, all connections become half-open.
    HalfOpenConnections,
}

impl Trouble {
    pub(super) async fn cause(self, scene: &Scene, ledger: &Ledger, backlog: u64) {
        let first_third = async {
            while ledger.totals().processed < backlog / 3 {
                sleep(STEP / 10).await;
            }
        };
        match self {
            Self::SlowBrokers(bytes_per_second) => scene.limit_reply_rate(bytes_per_second),
            Self::SilentBroker(time) => {
                first_third.await;
                scene.isolate(u16::from(scene.cluster.coordinator("g") == 0));
                sleep(time).await;
                scene.heal();
            }
            Self::HalfOpenConnections => {
                first_third.await;
                scene.forget_connections();
            }
        }
    }
}
