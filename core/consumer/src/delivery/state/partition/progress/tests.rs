use cursus_net::{Randomness, SplitMix};

use super::*;

fn deliver(progress: &mut Progress, offsets: impl IntoIterator<Item = u64>) {
    for offset in offsets {
        progress.deliver(offset..offset + 1, Instant::now());
    }
}

fn delivered(start: u64, offsets: impl IntoIterator<Item = u64>) -> Progress {
    let mut progress = Progress::new(start);
    deliver(&mut progress, offsets);
    progress
}

/// Finishes each record in turn, and returns the offset to commit after each.
fn finish<const N: usize>(progress: &mut Progress, offsets: [u64; N]) -> [Option<u64>; N] {
    offsets.map(|offset| {
        progress.finish(offset..offset + 1);
        progress.processed()
    })
}

#[test]
fn the_prefix_grows_when_the_first_open_record_is_finished() {
    let mut progress = delivered(10, 10..15);
    assert_eq!(finish(&mut progress, [12, 14, 10, 10, 11]), [None, None, Some(11), Some(11), Some(13)]);
    assert_eq!(finish(&mut progress, [13, 15]), [Some(15); 2], "15 was never delivered");
    assert_eq!(progress.oldest_open(), None);
}

#[test]
fn offsets_without_a_record_do_not_block_the_prefix() {
    let mut progress = delivered(0, [2, 3, 6, 7]);
    assert_eq!(finish(&mut progress, [2, 6, 3]), [3, 3, 7].map(Some));
    deliver(&mut progress, [9]);
    assert_eq!(finish(&mut progress, [7]), [Some(9)]);
}

#[test]
fn records_delivered_before_a_seek_stay_open_below_its_target() {
    let mut progress = delivered(0, 0..10);
    progress.seek(5);
    assert_eq!(finish(&mut progress, [8]), [None], "it will be redelivered");
    deliver(&mut progress, 5..10);
    assert_eq!(finish(&mut progress, [5, 6, 7, 8, 9, 3, 2, 1]), [None; 8]);
    assert_eq!(finish(&mut progress, [0, 4]), [4, 10].map(Some));
    deliver(&mut progress, [10, 11]);
    progress.seek(50);
    assert_eq!(finish(&mut progress, [10, 11]), [11, 12].map(Some), "the seek is not committed yet");
    deliver(&mut progress, [50]);
    assert_eq!(finish(&mut progress, [50]), [Some(51)]);
}

#[test]
fn a_seek_discards_only_what_was_finished_from_its_target_on() {
    let mut progress = delivered(0, 0..10);
    finish(&mut progress, [2, 4, 5, 8, 9]);
    progress.seek(5);
    deliver(&mut progress, 5..10);
    assert_eq!(finish(&mut progress, [0, 1, 3, 5, 6, 7, 8, 9]), [1, 3, 5, 6, 7, 8, 9, 10].map(Some));
    progress.seek(5);
    assert_eq!(progress.processed(), Some(5));
}

#[test]
fn a_seek_before_the_first_delivery_moves_the_prefix_back() {
    let mut progress = Progress::new(3);
    progress.seek(1);
    deliver(&mut progress, 1..5);
    assert_eq!(finish(&mut progress, [3, 1, 2]), [None, Some(2), Some(4)]);
}

#[test]
fn queued_records_are_neither_delivered_nor_open() {
    let mut progress = Progress::new(0);
    progress.enqueue(0..100);
    assert_eq!((progress.position(), progress.first_open(), progress.returned()), (0, None, None));
    deliver(&mut progress, [0, 1, 7]);
    finish(&mut progress, [0, 7]);
    assert_eq!((progress.position(), progress.first_unfinished(), progress.delivered_end()), (2, 1, 8));
    assert_eq!((progress.open_count(), progress.uncommittable_count()), (1, 1));
    progress.put_back(1..2);
    assert_eq!((progress.position(), progress.first_open(), progress.processed()), (1, None, Some(1)));
}

#[test]
fn a_skipped_record_stays_finished_through_rewinds_and_seeks() {
    let mut progress = delivered(0, 0..5);
    progress.rewind(1);
    progress.skip(3);
    progress.rewind(1);
    assert_eq!(progress.unskipped(&(1..5)), [1..3, 4..5]);
    deliver(&mut progress, [1, 2]);
    assert_eq!(finish(&mut progress, [0, 1, 2]), [1, 2, 4].map(Some));
    progress.skip(4);
    assert_eq!((progress.position(), progress.processed()), (5, Some(5)));
    progress.seek(0);
    progress.forget_skipped(4..u64::MAX);
    assert_eq!(progress.unskipped(&(0..5)), [0..3, 4..5]);
}

#[test]
fn the_oldest_open_record_need_not_be_the_first() {
    let (mut progress, start) = (Progress::new(0), Instant::now());
    progress.enqueue(0..10);
    progress.deliver(7..8, start);
    progress.deliver(2..3, start + Duration::from_secs(1));
    assert_eq!((progress.first_open(), progress.oldest_open()), (Some(2), Some((7, start))));
}

#[test]
fn a_day_of_deliveries_after_a_stuck_record_needs_few_ranges() {
    let (mut progress, start) = (Progress::new(0), Instant::now());
    for second in 0..86_400 {
        progress.deliver(second..second + 1, start + Duration::from_secs(second));
    }
    assert!(progress.open.len() < 1_000);
    assert_eq!(progress.oldest_open(), Some((0, start)));
    progress.finish(0..6_400);
    assert!((6_300..=6_400).contains(&(progress.oldest_open().unwrap().1 - start).as_secs()));
}

#[test]
fn memory_is_bounded_if_nothing_is_finished() {
    // Every record is followed by a control record.
    let mut progress = delivered(0, (0..200_000).step_by(2));
    progress.limit_open();
    assert!(progress.open.len() <= MAX_RANGES && progress.has_overflowed());
    progress.finish_committed(100_001);
    assert!(progress.has_overflowed(), "later offsets are still untracked");
    progress.finish_committed(199_999);
    deliver(&mut progress, [200_000]);
    assert!(!progress.has_overflowed(), "tracking resumes when everything is committed");
    assert_eq!(finish(&mut progress, [200_000]), [Some(200_001)]);
}

#[test]
fn the_prefix_matches_a_simple_model_for_random_orders() {
    let random = SplitMix::seeded(7);
    for _ in 0..200 {
        let mut open: Vec<u64> = (0..=random.below(40)).filter(|_| random.below(4) > 0).collect();
        let Some(&last) = open.last() else { continue };
        let mut progress = delivered(0, open.clone());
        while !open.is_empty() {
            finish(&mut progress, [open.swap_remove(random.below(open.len() as u64) as usize)]);
            assert_eq!(progress.first_unfinished(), open.iter().min().copied().unwrap_or(last + 1));
        }
        assert_eq!(progress.processed(), Some(last + 1));
    }
}
