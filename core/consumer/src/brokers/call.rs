//! A request on its way to a broker: what it needs, under what conditions it is written, and what can come of it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cursus_net::{BoxFuture, Network};
use cursus_wire::batch::CorruptBatch;
use cursus_wire::{BrokerError, Command, Meaning, ReplyError};
use futures_util::future::{Either, select};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::buffers::Buffers;
use super::codec::Response;
use super::dialer::Connector;
use super::handshake::{Handshake, Refusal};
use crate::error::{Error, ErrorKind};
use crate::health::Health;

/// Why a request got no reply that can be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The connection couldn't be made, or was lost before the request was written: nothing was carried out.
    Unsent(String),
    /// The request had no effect, and nothing is wrong: it became stale before it was written, or it is a read whose
    /// connection the broker closed because of our backpressure.
    Withdrawn(String),
    /// The connection was lost. Whether the request was carried out is unknown.
    Lost(String),
    /// The broker answered, with an error.
    Refused(BrokerError),
    /// The broker answered with something that makes no sense. The link is dead.
    Corrupt(String),
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsent(why) | Self::Withdrawn(why) | Self::Lost(why) | Self::Corrupt(why) => f.write_str(why),
            Self::Refused(error) => write!(f, "{error}"),
        }
    }
}

/// What every link of a consumer needs.
pub(crate) struct LinkContext {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    /// How soon an answer should come. Where nothing does, a question is asked on another connection too.
    pub(crate) soon: Duration,
    pub(crate) health: Arc<Health>,
    pub(crate) buffers: Arc<Buffers>,
    pub(crate) handshake: Arc<Handshake>,
    pub(crate) connector: Arc<dyn Connector>,
    /// Takes refusals that nobody waits for any more, since the same request was answered on another connection first.
    pub(crate) unheard: mpsc::UnboundedSender<BrokerError>,
}

impl LinkContext {
    /// What a broker's refusal is to whoever asked.
    pub(super) fn refused(&self, address: &Address, error: BrokerError) -> CallError {
        self.handshake.refused(address, &error);
        CallError::Refused(self.handshake.without_token(error))
    }

    /// What a reply is that makes no sense.
    pub(super) fn corrupt(&self, address: &Address, nonsense: ReplyError) -> CallError {
        if let ReplyError::Corrupt(CorruptBatch { unknown_version: Some(version), .. }) = nonsense {
            let message = format!(
                "the broker sent record version {version}, but this client reads only versions 2 and 3: upgrade cursus-consumer"
            );
            self.handshake.note(address, &Refusal::Final(Error::new(ErrorKind::Unsupported, message)));
        }
        CallError::Corrupt(format!("{address}: {}", self.handshake.nonsense(nonsense)))
    }

    pub(super) fn unheard(&self, response: Response) {
        if let Err(error) = response {
            // Where nobody listens, everything is over.
            let _ = self.unheard.send(self.handshake.without_token(error));
        }
    }
}

pub(super) type Answer = oneshot::Sender<Result<Response, CallError>>;

pub(super) struct Call {
    pub(super) command: Command,
    /// How long the broker may be silent about it, from when it is written. It may wait as long to be written at all.
    pub(super) time: Duration,
    pub(super) since: Instant,
    pub(super) conditions: Conditions,
    /// Nothing where nobody cares.
    pub(super) answer: Option<Answer>,
}

/// What has to be true for a request to be written, and for its reply to be read.
#[derive(Default)]
pub(crate) struct Conditions {
    pub(crate) still: Option<Arc<Still>>,
    pub(crate) admit: Option<Admit>,
}

/// Whether a request is still right: looked at in the moment in which it is written, which may be long after it was made,
/// as where the connection is opened first. It may be written to several.
pub(crate) struct Still {
    is_right: Box<dyn Fn() -> bool + Send + Sync>,
    /// How many times it was written, and not answered so far.
    open: AtomicUsize,
}

impl Still {
    pub(crate) fn new(is_right: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_right: Box::new(is_right), open: AtomicUsize::new(0) }
    }

    pub(super) fn may_be_written(&self) -> bool {
        let is_right = (self.is_right)();
        self.open.fetch_add(usize::from(is_right), Ordering::Relaxed);
        is_right
    }

    pub(super) fn answered(&self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether it may have been carried out whatever the answers say that have come.
    pub(crate) fn is_open(&self) -> bool {
        self.open.load(Ordering::Relaxed) > 0
    }
}

/// Ends once there is room for a reply of so many bytes. Until then it stays in the socket, and the broker feels it.
pub(crate) type Admit = Box<dyn Fn(usize) -> BoxFuture<'static, ()> + Send + Sync>;

/// Whether an answer says that what was asked can't be told just now.
pub(crate) fn is_passing(meaning: &Meaning) -> bool {
    matches!(meaning, Meaning::Transient | Meaning::NotCoordinator(_) | Meaning::NotLeader(_))
}

/// How long the other answer is waited for where one has only said that it can't be told now.
const SECOND_CHANCE: Duration = Duration::from_millis(100);

/// What the first of two says that gets an answer, where both ask the same on different connections.
pub(crate) async fn first_answer<T>(
    one: impl Future<Output = Result<T, CallError>> + Unpin,
    other: impl Future<Output = Result<T, CallError>> + Unpin,
) -> Result<T, CallError> {
    let (result, other) = match select(one, other).await {
        Either::Left((result, other)) => (result, Either::Left(other)),
        Either::Right((result, one)) => (result, Either::Right(one)),
    };
    // The other may have been carried out all the same, and answered to nobody.
    let doubtful = |result, why| match result {
        Err(CallError::Unsent(_) | CallError::Withdrawn(_)) => Err(CallError::Lost(why)),
        Err(CallError::Refused(refused)) if refused.meaning() == Meaning::Transient => Err(CallError::Lost(why)),
        result => result,
    };
    match result {
        Err(CallError::Lost(why) | CallError::Corrupt(why)) => doubtful(other.await, why),
        Err(CallError::Unsent(_) | CallError::Withdrawn(_)) => other.await,
        // The other may say more: that this isn't a member any more, for one.
        Err(CallError::Refused(refused)) if is_passing(&refused.meaning()) => match timeout(SECOND_CHANCE, other).await
        {
            Ok(Err(CallError::Unsent(_) | CallError::Withdrawn(_))) => Err(CallError::Refused(refused)),
            Ok(Err(CallError::Lost(why))) => doubtful(Err(CallError::Refused(refused)), why),
            Ok(result) => result,
            Err(_) => {
                let why = format!("one answer was {refused}, and there was no other");
                doubtful(Err(CallError::Refused(refused)), why)
            }
        },
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use super::*;

    type Answer = Result<(), CallError>;

    async fn asked(first: Answer, second: Option<Answer>) -> Answer {
        match second {
            Some(second) => first_answer(ready(first), ready(second)).await,
            None => first_answer(ready(first), pin!(pending())).await,
        }
    }

    fn refused(code: &str) -> Answer {
        Err(CallError::Refused(BrokerError::new(code)))
    }

    #[tokio::test(start_paused = true)]
    async fn of_two_answers_the_one_that_knows_more_counts() {
        let (later, elsewhere, over) = ("cluster_metadata_unavailable", "NOT_COORDINATOR", "member_not_found");
        let (unsent, withdrawn) = (CallError::Unsent("u".into()), CallError::Withdrawn("w".into()));
        let lost = || Err(CallError::Lost("l".into()));
        let table = [
            // What says nothing leaves it to the other.
            (Err(unsent.clone()), Some(refused(later)), refused(later)),
            (Err(withdrawn.clone()), Some(lost()), lost()),
            // What was lost may have been carried out, unless the other says what is so now.
            (lost(), Some(Ok(())), Ok(())),
            (lost(), Some(refused(over)), refused(over)),
            (lost(), Some(refused(elsewhere)), refused(elsewhere)),
            (lost(), Some(refused(later)), lost()),
            (lost(), Some(Err(unsent.clone())), lost()),
            (lost(), Some(Err(withdrawn.clone())), lost()),
            // Nor does what makes no sense.
            (Err(CallError::Corrupt("l".into())), Some(refused(over)), refused(over)),
            (Err(CallError::Corrupt("l".into())), Some(refused(later)), lost()),
            // That it can't be told now is no answer where there is another.
            (refused(later), Some(Ok(())), Ok(())),
            (refused(elsewhere), Some(refused(over)), refused(over)),
            (refused(later), Some(Err(unsent)), refused(later)),
            (refused(later), Some(Err(withdrawn)), refused(later)),
            (refused(later), Some(lost()), lost()),
            (refused(elsewhere), Some(lost()), refused(elsewhere)),
            (refused(elsewhere), None, refused(elsewhere)),
            // Anything else is one, whatever the other would say.
            (refused(over), None, refused(over)),
            (Ok(()), None, Ok(())),
        ];
        for (first, second, expected) in table {
            let answer = asked(first.clone(), second.clone()).await;
            assert_eq!(answer, expected, "{first:?}, then {second:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_could_not_be_told_and_was_never_answered_otherwise_may_have_been_carried_out() {
        let begun = Instant::now();
        let answer = asked(refused("cluster_metadata_unavailable"), None).await;
        assert!(matches!(answer, Err(CallError::Lost(_))), "{answer:?}");
        assert_eq!(begun.elapsed().as_millis(), SECOND_CHANCE.as_millis());
    }
}
