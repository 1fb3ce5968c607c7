use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_wire::RecordBatch;

use super::*;
use cursus_wire::Topic;

/// Builds a frame with these offsets. Each record's value is its offset in decimal.
pub(crate) fn frame(topic: &str, partition: u32, offsets: impl IntoIterator<Item = u64>) -> RecordBatch {
    let values: Vec<(u64, String)> = offsets.into_iter().map(|offset| (offset, offset.to_string())).collect();
    let records: Vec<_> = values
        .iter()
        .map(|(offset, value)| cursus_wire::Record { offset: *offset, value: value.as_bytes(), ..Default::default() })
        .collect();
    RecordBatch::parse(cursus_wire::batch::encode(topic, partition, "1", false, &records)).unwrap()
}

fn batch(held: &Arc<AtomicU64>) -> Batch {
    let slice = |partition, offsets: Range<u64>| {
        let batch = frame("t", partition, offsets);
        let records = 0..batch.len();
        let partition = TopicPartition::new(Topic::new("t").unwrap(), partition);
        Slice {
            partition,
            epoch: AssignmentEpoch(1),
            seek_epoch: 0,
            frame: Arc::new(Frame::new(batch, Arc::clone(held))),
            records,
        }
    };
    Batch::new(7, None, vec![slice(0, 10..13), slice(1, 0..2), slice(0, 13..14)])
}

#[test]
fn indexing_spans_slices_and_a_commit_uses_the_last_record_of_each_partition() {
    let batch = batch(&Arc::default());
    let offsets: Vec<u64> = (0..batch.len()).map(|i| batch.get(i).unwrap().offset()).collect();
    assert_eq!(offsets, [10, 11, 12, 0, 1, 13]);
    assert!(batch.get(6).is_none());
    assert_eq!(batch.iter().map(|r| r.offset()).collect::<Vec<_>>(), offsets);
    assert_eq!(batch.next_offsets().into_values().collect::<Vec<_>>(), [14, 2]);
}

#[test]
fn a_for_loop_borrows_a_batch() {
    let mut offsets = Vec::new();
    for record in &batch(&Arc::default()) {
        offsets.push(record.offset());
    }
    assert_eq!(offsets, [10, 11, 12, 0, 1, 13]);
}

#[test]
fn a_selection_keeps_the_requested_order_and_commits_the_highest_offsets() {
    let batch = batch(&Arc::default());
    let offsets = |batch: &Batch| batch.iter().map(|record| record.offset()).collect::<Vec<_>>();
    assert_eq!(offsets(&batch.select(1..5)), [11, 12, 0, 1]);
    assert_eq!(batch.select(1..5).slices.len(), 2);
    let backward = batch.select((0..6).rev());
    assert_eq!(offsets(&backward), [13, 1, 0, 12, 11, 10]);
    assert_eq!(backward.next_offsets(), batch.next_offsets());
    assert_eq!(batch.select([0, 1]).next_offsets().into_values().collect::<Vec<_>>(), [12]);
    assert!(batch.select([6, usize::MAX]).is_empty());
}

#[test]
fn held_bytes_counts_frames_that_are_still_referenced() {
    let held = Arc::new(AtomicU64::new(0));
    let batch = batch(&held);
    let all = held.load(Ordering::Relaxed);
    assert!(all > 0);
    let record = batch.get(3).unwrap();
    drop(batch);
    let one = held.load(Ordering::Relaxed);
    assert!(one > 0 && one < all);
    let copy = record.detach();
    assert_eq!((copy.offset(), copy.value()), (record.offset(), record.value()));
    drop(record);
    assert!(held.load(Ordering::Relaxed) < one);
    drop(copy);
    assert_eq!(held.load(Ordering::Relaxed), 0);
}

#[test]
fn a_view_a_record_and_the_parts_of_a_batch_are_the_same_records() {
    let held = Arc::default();
    let batch = batch(&held);
    for i in 0..batch.len() {
        let (view, record) = (batch.view(i).unwrap(), batch.get(i).unwrap());
        assert_eq!((view.partition(), view.offset()), (record.partition(), record.offset()));
        assert_eq!((view.value(), view.key()), (record.value(), record.key()));
        assert_eq!(view.value(), view.offset().to_string().as_bytes());
    }
    assert!(batch.view(6).is_none());
    let parts: Vec<_> = batch.parts().collect();
    let lengths: Vec<_> = parts.iter().map(|part| (part.partition().partition, part.len())).collect();
    assert_eq!(lengths, [(0, 3), (1, 2), (0, 1)]);
    let cut: Vec<_> =
        batch.select(1..3).parts().flat_map(|part| (0..part.len()).map(move |i| part.layout(i).offset)).collect();
    assert_eq!(cut, [11, 12], "indices are relative to the part, not the frame");
    let place = parts[0].layout(2);
    assert_eq!((place.offset, &parts[0].memory()[place.value]), (12, &b"12"[..]));
    drop(batch);
    assert!(held.load(Ordering::Relaxed) > 0, "a part keeps its frame");
}

#[test]
fn rebuilt_record_commits_like_the_original() {
    let batch = batch(&Arc::default());
    let read = batch.get(1).unwrap();
    let origin = FramePart::from(&read).origin();
    let numbers: [u64; 3] = origin.into();
    let rebuilt = Record::of(numbers.into(), read.partition().clone(), read.offset(), b"", b"").unwrap();
    let fenced_offsets = |record| Batch::from_records([record]).unwrap().fenced_offsets();
    assert_eq!(fenced_offsets(&rebuilt), fenced_offsets(&read));
    assert_eq!(rebuilt.consumer, read.consumer);
    assert!(FramePart::from(&rebuilt).find(&read).is_none(), "the rebuilt record has its own frame");
    let by_hand = Record::new(read.partition().clone(), read.offset(), b"", b"").unwrap();
    assert_eq!(FramePart::from(&by_hand).origin(), Origin::BY_HAND);
}

#[test]
fn frame_part_finds_later_records_of_its_frame() {
    let batch = batch(&Arc::default());
    let part = FramePart::from_on(&batch.get(1).unwrap());
    assert_eq!((part.len(), part.layout(0).offset, part.layout(1).offset), (2, 11, 12));
    let found: Vec<_> = (0..batch.len()).map(|i| part.find(&batch.get(i).unwrap())).collect();
    assert_eq!(found, [None, Some(0), Some(1), None, None, None]);
    let mut moved = batch.get(2).unwrap();
    moved.slice.seek_epoch += 1;
    assert_eq!(part.find(&moved), None, "a seek invalidated the record");
}

#[test]
fn by_partition_keeps_order_and_consumer_id() {
    let batch = batch(&Arc::default());
    let parts: Vec<_> = batch.by_partition().into_iter().collect();
    let offsets: Vec<Vec<u64>> = parts.iter().map(|(_, part)| part.iter().map(|r| r.offset()).collect()).collect();
    assert_eq!(offsets, [vec![10, 11, 12, 13], vec![0, 1]]);
    assert!(parts.iter().all(|(partition, part)| part.partitions() == [partition.clone()] && part.consumer == 7));
}

#[test]
fn batch_bytes_counts_each_frame_once() {
    let held = Arc::new(AtomicU64::new(0));
    let batch = batch(&held);
    assert_eq!(batch.bytes(), held.load(Ordering::Relaxed));
    assert_eq!(batch.select([0, 2, 1]).bytes(), batch.select([0]).bytes(), "three slices of one frame");
    assert_eq!(Batch::default().bytes(), 0);
}

#[test]
fn from_records_uses_oldest_epoch_and_rejects_mixed_consumers() {
    let whole = batch(&Arc::default());
    let records: Vec<_> = (0..6).map(|i| whole.get(i).unwrap()).collect();
    let again = Batch::from_records(&records).unwrap();
    assert_eq!((again.fenced_offsets(), again.slices.len()), (whole.fenced_offsets(), 3));
    let mut later = records[5].clone();
    later.slice.epoch = AssignmentEpoch(2);
    let mixed = Batch::from_records([&later, &records[0]]).unwrap();
    assert_eq!(
        mixed.fenced_offsets().into_values().collect::<Vec<_>>(),
        [FencedOffset { epoch: AssignmentEpoch(1), offset: 14 }]
    );
    let other = Record { consumer: 8, ..records[0].clone() };
    let error = Batch::from_records([&records[0], &other]).unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("several consumers"), "{error}");
    assert!(Batch::from_records([]).unwrap().is_empty());
}

#[test]
fn constructed_record_has_no_consumer_and_is_validated() {
    let at = |partition| TopicPartition::new(Topic::new("t").unwrap(), partition);
    let record = Record::new(at(3), 7, b"k", b"v").unwrap();
    assert_eq!((record.partition(), record.offset(), record.key(), record.value()), (&at(3), 7, &b"k"[..], &b"v"[..]));
    assert_eq!((record.consumer, record.is_control()), (BY_HAND, false));
    let long = vec![0; 70_000];
    for (wrong, said) in [
        (Record::new(at(1 << 31), 0, b"", b""), "partition=2147483648 is not accepted: it must be below 2**31"),
        (Record::new(at(0), u64::MAX, b"", b""), "offset=18446744073709551615 is not accepted"),
        (Record::new(at(0), 0, &long, b""), "a key of 70000 bytes"),
        (Record::new(at(0), 0, b"", &vec![0; cursus_wire::MAX_BODY + 1]), "doesn't fit the protocol"),
        (Record::new(at(0), 0, b"", &vec![0; cursus_wire::MAX_BODY]), "doesn't fit the protocol"),
    ] {
        let error = wrong.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidArgument && error.to_string().contains(said), "{error}");
    }
}

#[test]
fn largest_record_can_be_detached_and_packed() {
    let at = TopicPartition::new(Topic::new("t").unwrap(), 0);
    let head = Record::new(at.clone(), 7, b"", b"").unwrap().slice.frame.bytes() as usize;
    let value = vec![1; cursus_wire::MAX_BODY - head];
    let record = Record::new(at.clone(), 7, b"", &value).unwrap();
    assert!(Record::new(at, 7, b"k", &value).is_err(), "one byte over the limit");
    for again in [record.detach(), Record::unpack(&record.pack()).unwrap()] {
        assert_eq!((again.topic(), again.view().topic()), ("t", "t"));
        assert_eq!((again.offset(), again.value().len()), (7, value.len()));
    }
}

#[test]
fn packed_record_round_trips_with_its_epochs() {
    let held = Arc::default();
    let whole = batch(&held);
    for record in [whole.get(1).unwrap(), whole.get(1).unwrap().detach(), whole.get(5).unwrap()] {
        let mut record = record;
        (record.slice.epoch, record.slice.seek_epoch) = (AssignmentEpoch(9), 4);
        let again = Record::unpack(&record.pack()).unwrap();
        assert_eq!(
            (again.partition(), again.offset(), again.value()),
            (record.partition(), record.offset(), record.value())
        );
        assert_eq!((again.consumer, again.slice.epoch, again.slice.seek_epoch), (7, AssignmentEpoch(9), 4));
    }
    let packed = whole.get(0).unwrap().pack();
    for end in 0..packed.len() {
        assert_eq!(Record::unpack(&packed[..end]).unwrap_err().kind(), ErrorKind::InvalidArgument, "cut at {end}");
    }
    for at in 0..packed.len() {
        let mut changed = packed.clone();
        changed[at] ^= 0x40;
        assert_eq!(Record::unpack(&changed).unwrap_err().kind(), ErrorKind::InvalidArgument, "changed at {at}");
    }
    let error = Record::unpack(b"\x01").unwrap_err();
    assert!(error.to_string().contains("format 2"), "{error}");
    let error = Record::unpack(&whole.pack()).unwrap_err();
    assert!(error.to_string().contains("6 records"), "{error}");
}

#[test]
fn packed_batch_round_trips_with_its_group_metadata() {
    let mut whole = batch(&Arc::default());
    let text = str::to_owned;
    whole.membership = Membership::OneTopic(Arc::new(GroupMetadata {
        group: text("g"),
        topic: text("t"),
        member: text("m-1"),
        generation: 3,
        ownership: Some(text("W10")),
    }));
    for batch in [whole.select(1..6), whole.clone(), whole.select([5, 0]), Batch::default()] {
        let again = Batch::unpack(&batch.pack()).unwrap();
        let all = |batch: &Batch| {
            let each =
                batch.iter().map(|record| (record.partition().clone(), record.offset(), record.value().to_vec()));
            each.collect::<Vec<_>>()
        };
        assert_eq!(all(&again), all(&batch));
        assert_eq!((again.fenced_offsets(), again.consumer), (batch.fenced_offsets(), batch.consumer));
        assert_eq!(again.group_metadata().unwrap(), batch.group_metadata().unwrap());
    }
    let packed = whole.pack();
    for end in 0..packed.len() {
        assert_eq!(Batch::unpack(&packed[..end]).unwrap_err().kind(), ErrorKind::InvalidArgument, "cut at {end}");
    }
}

#[test]
fn one_transaction_covers_only_the_topics_of_one_member_and_generation_on_wire_v2() {
    use cursus_wire::WireVersion::{V1, V2};

    let first =
        GroupMetadata { group: "g".into(), topic: "t".into(), member: "m".into(), generation: 3, ownership: None };
    let second = GroupMetadata { topic: "u".into(), ..first.clone() };
    let joint = joint_metadata(&[&first, &second], V2).unwrap();
    assert_eq!(joint, GroupMetadata { topic: String::new(), ..first.clone() });
    for (other, version, reason) in [
        (GroupMetadata { group: "h".into(), ..second.clone() }, V2, "its own group"),
        (GroupMetadata { member: "n".into(), ..second.clone() }, V2, "different generations"),
        (GroupMetadata { generation: 4, ..second.clone() }, V2, "different generations"),
        (second, V1, "Wire v1"),
    ] {
        let error = joint_metadata(&[&first, &other], version).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidState);
        assert!(error.to_string().contains(reason), "{error}");
    }
}
