//! `cursus_batch_t`, and its records as views of the frames they came in.

use std::sync::{Arc, OnceLock};

use cursus_c_pointers::{Address, Given as _, Out, Several, Text, cursus_bytes_t};
use cursus_consumer::driver;
use cursus_consumer::{Batch, Error, ErrorKind, Record, RecordDetails, RecordView, Result};

use crate::errors::{answer, cursus_error_t, otherwise};
use crate::partitions::{array, cursus_partitions_t, name_of};

/// A record. It refers to its batch's memory: everything in it is valid until the batch is freed, also when the consumer is gone.
#[repr(C)]
pub struct cursus_record_t {
    /// The topic's name. Valid for ever.
    pub topic: Text<'static>,
    /// The partition's number.
    pub partition: u32,
    /// Whether it is a transaction's control record, which only "read_uncommitted" shows.
    pub is_control: bool,
    /// Its position in the partition.
    pub offset: u64,
    /// Its key. Its length is 0 where there is none, which the protocol doesn't tell apart.
    pub key: cursus_bytes_t,
    /// Its value.
    pub value: cursus_bytes_t,
}

/// What one poll returned: records that never change, in order per partition, and perhaps none.
///
/// It is yours to free. Any thread may do that, and read it.
#[derive(Clone)]
pub struct cursus_batch_t {
    batch: Batch,
    /// Copies share them, as they share the frames.
    records: OnceLock<Arc<Vec<cursus_record_t>>>,
}

impl From<Batch> for cursus_batch_t {
    fn from(batch: Batch) -> Self {
        Self { batch, records: OnceLock::new() }
    }
}

impl cursus_batch_t {
    pub(crate) fn batch(&self) -> &Batch {
        &self.batch
    }

    pub(crate) fn record(&self, i: usize) -> Result<Record> {
        self.batch().get(i).ok_or_else(|| {
            Error::new(
                ErrorKind::InvalidArgument,
                format!("there is no record {i} in a batch of {}", self.batch().len()),
            )
        })
    }

    /// Laid out when they are first asked for, and all at once: so C walks an array.
    fn records(&self) -> &[cursus_record_t] {
        self.records.get_or_init(|| {
            let mut records = Vec::with_capacity(self.batch().len());
            for part in driver::parts(self.batch()) {
                let topic = name_of(&part.partition().topic);
                records.extend(part.records().map(|record| cursus_record_t::new(topic, &record)));
            }
            Arc::new(records)
        })
    }
}

impl cursus_record_t {
    /// A record as it lies in its frame, which has to stay.
    #[inline]
    pub(crate) fn new(topic: Text<'static>, record: &RecordView<'_>) -> Self {
        Self {
            topic,
            partition: record.partition().partition,
            is_control: record.is_control(),
            offset: record.offset(),
            key: record.key().into(),
            value: record.value().into(),
        }
    }
}

/// Writes an optional field of record `i` to `value`, and returns whether the field is present.
pub(crate) fn detail<'a, F, T: From<F>>(
    batch: Option<&'a cursus_batch_t>,
    i: usize,
    value: Out<'_, T>,
    field: impl FnOnce(RecordDetails<'a>) -> Option<F>,
) -> bool {
    otherwise(false, || value.put_some(batch.and_then(|batch| field(batch.batch.view(i)?.details())).map(T::from)))
}

/// The records of a batch, and how many: an array. Valid until the batch is freed; NULL where there are none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_records(
    batch: Option<&cursus_batch_t>,
    count: Out<'_, usize>,
) -> Address<cursus_record_t> {
    otherwise(Address::NULL, || array(batch.map_or(&[][..], cursus_batch_t::records), count))
}

/// How many records a batch has.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_count(batch: Option<&cursus_batch_t>) -> usize {
    batch.map_or(0, |batch| batch.batch().len())
}

/// What committing this batch commits: partition by partition, the offset after the last record. The list is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_next_offsets(
    batch: Option<&cursus_batch_t>,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let offsets = offsets.emptied("offsets")?;
        offsets.put(cursus_partitions_t::with_offsets(&batch.given("batch")?.batch().next_offsets()));
        Ok(())
    })
}

/// The records from `begin` up to, and without, `end` as a batch of their own, which can be committed by itself. It is yours to free, and
/// doesn't need this one any more.
///
/// One record is the batch from `i` to `i + 1`. Fails with `CURSUS_ERR_INVALID_ARGUMENT` where these aren't in it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_slice(
    batch: Option<&cursus_batch_t>,
    begin: usize,
    end: usize,
    slice: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let (slice, batch) = (slice.emptied("slice")?, batch.given("batch")?.batch());
        if begin > end || end > batch.len() {
            let message = format!("there are no records {begin} to {end} in a batch of {}", batch.len());
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        slice.put(Some(Box::new(batch.select(begin..end).into())));
        Ok(())
    })
}

/// The records at these places, in this order, as a batch of their own, which can be committed by itself: each partition up to its furthest one.
/// It is yours to free. Fails with `CURSUS_ERR_INVALID_ARGUMENT` for a place that there isn't.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_select(
    batch: Option<&cursus_batch_t>,
    places: Several<'_, usize>,
    count: usize,
    selected: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let (selected, batch) = (selected.emptied("selected")?, batch.given("batch")?);
        let places = places.given(count, "places")?;
        places.iter().try_for_each(|place| batch.record(*place).map(drop))?;
        selected.put(Some(Box::new(batch.batch().select(places.iter().copied()).into())));
        Ok(())
    })
}

/// The records of so many batches, in this order, as one batch that can be committed; of none, a batch without records. It is yours to free. They
/// have to be of one consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_join(
    batches: Several<'_, Option<&cursus_batch_t>>,
    count: usize,
    joined: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let joined = joined.emptied("joined")?;
        let mut records = Vec::new();
        for batch in batches.given(count, "batches")? {
            let batch = batch.given("a batch")?.batch();
            records.extend((0..batch.len()).filter_map(|i| batch.get(i)));
        }
        joined.put(Some(Box::new(Batch::from_records(&records)?.into())));
        Ok(())
    })
}

/// A copy of these records in memory of their own, without those that came with them. It can be committed like this one, and is yours to free.
///
/// For those who keep a few records for long: a batch keeps whole frames.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_detach(
    batch: Option<&cursus_batch_t>,
    detached: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let (detached, batch) = (detached.emptied("detached")?, batch.given("batch")?.batch());
        let records: Vec<_> = (0..batch.len()).filter_map(|i| batch.get(i)).map(|record| record.detach()).collect();
        detached.put(Some(Box::new(Batch::from_records(&records)?.into())));
        Ok(())
    })
}

/// The same records once more, for another thread perhaps: nothing of them is copied, and they stay until the last one is freed. Yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_copy(batch: Option<&cursus_batch_t>) -> Option<Box<cursus_batch_t>> {
    batch.map(|batch| Box::new(batch.clone()))
}

/// Free a batch. Its records' memory goes with the last copy. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_free(batch: Option<Box<cursus_batch_t>>) {
    otherwise((), || drop(batch));
}
