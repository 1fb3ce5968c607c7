//! Hedged requests: a slow request is sent again on a second connection, and the first conclusive response is used.

use cursus_wire::Meaning;
use futures_util::future::{Either, select};
use tokio::time::{Duration, timeout};

use crate::transport::error::{RequestError, is_retryable};

/// How long to wait for the other response after a retryable error.
const GRACE: Duration = Duration::from_millis(100);

/// Combines the results of a request and its hedged copy. Returns the first conclusive one.
pub(crate) async fn first_response<T>(
    one: impl Future<Output = Result<T, RequestError>> + Unpin,
    other: impl Future<Output = Result<T, RequestError>> + Unpin,
) -> Result<T, RequestError> {
    let (result, other) = match select(one, other).await {
        Either::Left((result, other)) => (result, Either::Left(other)),
        Either::Right((result, one)) => (result, Either::Right(one)),
    };

    // If one copy's connection was lost, that copy may have taken effect. So unless the other copy's result is
    // conclusive, report the request as lost rather than as having had no effect.
    let or_lost = |result, reason| match result {
        Err(RequestError::Unsent(_) | RequestError::Withdrawn(_)) => Err(RequestError::Lost(reason)),
        Err(RequestError::Broker(error)) if error.meaning() == Meaning::Transient => Err(RequestError::Lost(reason)),
        result => result,
    };
    match result {
        Err(RequestError::Lost(reason) | RequestError::Corrupt(reason)) => or_lost(other.await, reason),
        Err(RequestError::Unsent(_) | RequestError::Withdrawn(_)) => other.await,
        // After a retryable error, wait briefly for the other copy, whose response may be conclusive, such as "member
        // not found".
        Err(RequestError::Broker(error)) if is_retryable(&error.meaning()) => match timeout(GRACE, other).await {
            Ok(Err(RequestError::Unsent(_) | RequestError::Withdrawn(_))) => Err(RequestError::Broker(error)),
            Ok(Err(RequestError::Lost(reason))) => or_lost(Err(RequestError::Broker(error)), reason),
            Ok(result) => result,
            Err(_) => {
                let reason = format!("{error}, and the hedged request got no response");
                or_lost(Err(RequestError::Broker(error)), reason)
            }
        },
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use cursus_wire::BrokerError;
    use tokio::time::Instant;

    use super::*;

    type Outcome = Result<(), RequestError>;

    async fn hedged(first: Outcome, second: Option<Outcome>) -> Outcome {
        match second {
            Some(second) => first_response(ready(first), ready(second)).await,
            None => first_response(ready(first), pin!(pending())).await,
        }
    }

    fn error(code: &str) -> Outcome {
        Err(RequestError::Broker(BrokerError::new(code)))
    }

    #[tokio::test(start_paused = true)]
    async fn the_more_conclusive_response_wins() {
        let (later, elsewhere, over) = ("cluster_metadata_unavailable", "NOT_COORDINATOR", "member_not_found");
        let (unsent, withdrawn) = (RequestError::Unsent("u".into()), RequestError::Withdrawn("w".into()));
        let lost = || Err(RequestError::Lost("l".into()));
        let table = [
            // An unsent copy is ignored.
            (Err(unsent.clone()), Some(error(later)), error(later)),
            (Err(withdrawn.clone()), Some(lost()), lost()),
            // A lost copy may have taken effect, unless the other response is conclusive.
            (lost(), Some(Ok(())), Ok(())),
            (lost(), Some(error(over)), error(over)),
            (lost(), Some(error(elsewhere)), error(elsewhere)),
            (lost(), Some(error(later)), lost()),
            (lost(), Some(Err(unsent.clone())), lost()),
            (lost(), Some(Err(withdrawn.clone())), lost()),
            // A corrupt response counts as lost.
            (Err(RequestError::Corrupt("l".into())), Some(error(over)), error(over)),
            (Err(RequestError::Corrupt("l".into())), Some(error(later)), lost()),
            // A retryable error yields to the other response.
            (error(later), Some(Ok(())), Ok(())),
            (error(elsewhere), Some(error(over)), error(over)),
            (error(later), Some(Err(unsent)), error(later)),
            (error(later), Some(Err(withdrawn)), error(later)),
            (error(later), Some(lost()), lost()),
            (error(elsewhere), Some(lost()), error(elsewhere)),
            (error(elsewhere), None, error(elsewhere)),
            // Any other response is returned immediately.
            (error(over), None, error(over)),
            (Ok(()), None, Ok(())),
        ];
        for (first, second, expected) in table {
            let answer = hedged(first.clone(), second.clone()).await;
            assert_eq!(answer, expected, "{first:?}, then {second:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_retryable_error_with_an_unanswered_copy_has_an_unknown_outcome() {
        let started = Instant::now();
        let answer = hedged(error("cluster_metadata_unavailable"), None).await;
        assert!(matches!(answer, Err(RequestError::Lost(_))), "{answer:?}");
        assert_eq!(started.elapsed().as_millis(), GRACE.as_millis());
    }
}
