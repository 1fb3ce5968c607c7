use cursus_wire::Topic;

use super::Event::*;
use super::Phase::*;
use super::*;

fn partition() -> TopicPartition {
    TopicPartition::new(Topic::new("t").unwrap(), 0)
}

fn clean() -> Remainder {
    Remainder { partition: partition(), unconfirmed: None, has_open_records: false, is_flushing: false }
}

fn open() -> Remainder {
    Remainder { has_open_records: true, ..clean() }
}

fn flushing() -> Remainder {
    Remainder { is_flushing: true, ..open() }
}

fn unconfirmed() -> Remainder {
    Remainder { unconfirmed: Some(5), ..clean() }
}

#[test]
fn events_lead_to_one_verdict() {
    let closing = |remainder| Closing(vec![remainder]);
    let committed = |offset| Committed(partition(), offset);
    let loss = || Reason::UnlocatedLoss(partition());
    let commit_failed = || Some(Reason::CommitFailed(vec![partition()]));
    let table = [
        // There is no verdict before the last commit is confirmed.
        (vec![], Reading, None),
        (vec![EndReached], Flushing, None),
        (vec![EndReached, Flushed], Committing, None),
        (vec![EndReached, closing(unconfirmed())], Committing, None),
        (vec![EndReached, Flushed, closing(clean())], Done, None),
        // Reading.
        (vec![closing(clean()), EndReached, Closed], Done, Some(Reason::Stopped)),
        (vec![Failed("e".into()), closing(clean())], Done, Some(Reason::Failed("e".into()))),
        (vec![Skipped(loss()), Skipped(loss()), EndReached, closing(clean())], Done, Some(loss())),
        (vec![CallbackFailed, Revoked(flushing()), Revoked(unconfirmed()), EndReached, closing(clean())], Done, None),
        // Flushing.
        (vec![EndReached, CallbackFailed, Flushed, closing(clean())], Done, Some(Reason::FlushFailed)),
        (vec![EndReached, FlushTimedOut, closing(flushing())], Done, Some(Reason::FlushTimedOut)),
        (vec![EndReached, Revoked(flushing()), closing(clean())], Done, Some(Reason::FlushRebalanced)),
        (vec![EndReached, closing(flushing())], Done, Some(Reason::FlushClosed)),
        (vec![EndReached, Revoked(clean()), closing(clean())], Done, None),
        // The partition's next owner reads those records again.
        // Committing.
        (vec![EndReached, closing(unconfirmed()), committed(5), Closed], Done, None),
        (vec![EndReached, closing(unconfirmed()), committed(4), Closed], Done, commit_failed()),
        (vec![EndReached, Revoked(unconfirmed()), committed(5), closing(clean())], Done, None),
        (vec![EndReached, Revoked(unconfirmed()), closing(clean()), Closed], Done, commit_failed()),
        (vec![EndReached, Flushed, Failed("e".into())], Done, Some(Reason::Failed("e".into()))),
        // A job that never commits stores its offsets elsewhere.
        (vec![EndReached, closing(open()), Closed], Done, None),
        (vec![Refused("e".into()), EndReached, closing(open())], Done, Some(Reason::Refused("e".into()))),
        (vec![Refused("e".into()), EndReached, closing(clean())], Done, None),
        (vec![EndReached, closing(open()), Closed, LateCommit], Done, Some(Reason::LateCommit)),
        (vec![EndReached, closing(clean()), Closed, LateCommit], Done, None),
        (vec![EndReached, FlushTimedOut, closing(open()), Closed, LateCommit], Done, Some(Reason::FlushTimedOut)),
        // Only the application can change the verdict.
        (vec![EndReached, closing(clean()), Skipped(loss()), Revoked(flushing()), Failed("e".into())], Done, None),
        (vec![EndReached, closing(clean()), CallbackFailed], Done, Some(Reason::FlushFailed)),
    ];
    for (events, phase, reason) in table {
        let mut outcome = EndOutcome::new(Spelling::Snake);
        events.iter().cloned().for_each(|event| outcome.apply(event));
        if phase == Done {
            assert_eq!(outcome.reached_end(), reason.is_none(), "{events:?}");
        }
        assert_eq!((outcome.phase, outcome.reasons), (phase, BTreeSet::from_iter(reason)), "{events:?}");
    }
}
