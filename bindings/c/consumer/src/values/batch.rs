//! The functions that read, copy and free a `cursus_batch_t`.

use cursus_c_pointers::{Address, Array, Count, Out, Required as _, Text};
use cursus_consumer::{Batch, Error, ErrorKind, RecordDetails, Topic, TopicPartition};

use super::errors::{cursus_error_t, ffi_result, or_on_panic};
use super::partitions::{array, cursus_partitions_t};
use super::record::{cursus_batch_t, cursus_record_t};

/// Writes an optional field of record `i` to `value`, and returns whether the field is present.
pub(crate) fn detail<'a, F, T: From<F>>(
    batch: Option<&'a cursus_batch_t>,
    i: usize,
    value: Out<'_, T>,
    field: impl FnOnce(RecordDetails<'a>) -> Option<F>,
) -> bool {
    or_on_panic(false, || {
        let found = batch.and_then(|batch| field(batch.batch().view(i)?.details()));
        value.put_some(found.map(T::from))
    })
}

/// Return the array of records and store its length in `count`. Returns NULL for an empty batch. The array is valid
/// until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_records(
    batch: Option<&cursus_batch_t>,
    count: Out<'_, usize>,
) -> Address<cursus_record_t> {
    or_on_panic(Address::NULL, || array(batch.map_or(&[][..], cursus_batch_t::records), count))
}

/// Return the number of records in a batch.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_count(batch: Option<&cursus_batch_t>) -> usize {
    batch.map_or(0, |batch| batch.batch().len())
}

/// Get the offsets that committing this batch would commit: the last offset plus one, per partition. The caller must
/// free the list.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_next_offsets(
    batch: Option<&cursus_batch_t>,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let offsets = offsets.cleared("offsets")?;
        let next_offsets = batch.required("batch")?.batch().next_offsets();
        offsets.put(cursus_partitions_t::with_offsets(&next_offsets));
        Ok(())
    })
}

/// Create a batch of the records from `begin` (inclusive) to `end` (exclusive). It can be committed separately and may
/// outlive the original. The caller must free it.
///
/// Fails with `CURSUS_ERR_INVALID_ARGUMENT` if the range is out of bounds.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_slice(
    batch: Option<&cursus_batch_t>,
    begin: usize,
    end: usize,
    slice: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let slice = slice.cleared("slice")?;
        let batch = batch.required("batch")?.batch();
        if begin > end || end > batch.len() {
            let message = format!("slice {begin} to {end} is out of range for a batch of {} records", batch.len());
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        slice.put(Some(Box::new(batch.select(begin..end).into())));
        Ok(())
    })
}

/// Create a batch of the records at the given indices, in that order. A commit of the new batch cannot pass an
/// unfinished record that was left out. The caller must free the new batch. Fails with
/// `CURSUS_ERR_INVALID_ARGUMENT` if an index is out of range.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_select<'a>(
    batch: Option<&cursus_batch_t>,
    places: Array<'a, usize>,
    count: Count<'a>,
    selected: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let selected = selected.cleared("selected")?;
        let batch = batch.required("batch")?;
        let places = places.required(count, "places")?;
        for place in places {
            // Fails if the index is out of range.
            batch.record(*place)?;
        }

        selected.put(Some(Box::new(batch.batch().select(places.iter().copied()).into())));
        Ok(())
    })
}

/// Create a batch of one partition's records, which is empty if there are none. The caller must free it. To split a
/// batch by partition, call this for each entry of `cursus_batch_next_offsets`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_by_partition(
    batch: Option<&cursus_batch_t>,
    topic: Text<'_>,
    partition: u32,
    selected: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let selected = selected.cleared("selected")?;
        let batch = batch.required("batch")?.batch();
        let wanted = TopicPartition::new(Topic::new(topic.required("topic")?)?, partition);
        let records = batch.iter().enumerate().filter(|(_, record)| *record.partition() == wanted);
        let part = batch.select(records.map(|(index, _)| index));
        selected.put(Some(Box::new(part.into())));
        Ok(())
    })
}

/// Concatenate `count` batches of the same consumer into one that can be committed. A `count` of 0 yields an empty
/// batch. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_join<'a>(
    batches: Array<'a, Option<&cursus_batch_t>>,
    count: Count<'a>,
    joined: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let joined = joined.cleared("joined")?;
        let mut records = Vec::new();
        for batch in batches.required(count, "batches")? {
            let batch = batch.required("a batch")?.batch();
            records.extend((0..batch.len()).filter_map(|i| batch.get(i)));
        }
        joined.put(Some(Box::new(Batch::from_records(&records)?.into())));
        Ok(())
    })
}

/// Copy a batch's records into newly allocated memory. The copy can be committed like the original. The caller must
/// free the copy.
///
/// Use this to retain a few records for a long time, because a batch keeps whole fetch responses in memory.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_detach(
    batch: Option<&cursus_batch_t>,
    detached: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let detached = detached.cleared("detached")?;
        let batch = batch.required("batch")?.batch();
        let records: Vec<_> = (0..batch.len()).filter_map(|i| batch.get(i)).map(|record| record.detach()).collect();
        detached.put(Some(Box::new(Batch::from_records(&records)?.into())));
        Ok(())
    })
}

/// Create another handle to the same records, for example for another thread. No record data is copied. The caller must
/// free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_copy(batch: Option<&cursus_batch_t>) -> Option<Box<cursus_batch_t>> {
    batch.map(|batch| Box::new(batch.clone()))
}

/// Free a batch. The record data is released when the last batch that shares it is freed. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_free(batch: Option<Box<cursus_batch_t>>) {
    or_on_panic((), || drop(batch));
}
