//! The results of a handler that a run writes to its output topics.

/// A record for a run to write to one of its [output topics](crate::RunOptions::output_topic).
///
/// An output without a key goes to its input's partition number, modulo the output topic's count. An empty key counts
/// as none.
///
/// Without `output_topic`, a run in Python or Node ignores its handler's results, except that an `Output` ends it. In
/// C, C++ and Rust, every output ends such a run.
///
/// # Output topics
///
/// A run checks its output topics before the first call, as it checks a
/// [dead-letter topic](crate::DeadLetter#the-topic). It refuses a topic that it reads itself, its dead-letter topic, and
/// one with `event_sourcing=true`. An output topic may be compacted.
///
/// The run starts no further call once its unwritten outputs take half of `max_buffered_bytes`, or a partition has
/// `max_pending` unfinished records.
///
/// # Outputs that cannot be written
///
/// These outputs fail their record permanently, before any of its outputs is sent:
///
/// | Output | The cure |
/// | --- | --- |
/// | Its key, event type or metadata exceeds 65,535 bytes | Shorten it |
/// | It exceeds about 64 MiB. In a cluster, that is its size as a JSON string | Split it |
/// | In a cluster, it is not UTF-8, or contains ` message=` or `internal_token=`. Replication would damage it | Encode it, as with base64. If the input's key is binary, give the output another |
///
/// For brokers whose replication has been repaired, turn `output_replication_check` off.
///
/// # Examples
///
/// ```
/// use cursus_consumer::{Output, Record};
///
/// async fn route(record: Record) -> anyhow::Result<Output> {
///     let topic = if record.value().starts_with(b"EU") { "orders.eu" } else { "orders.other" };
///     Ok(Output::new(record.value()).with_topic(topic))
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Output {
    pub(crate) value: Vec<u8>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) topic: Option<String>,
    pub(crate) event_type: Vec<u8>,
    pub(crate) metadata: Vec<u8>,
}

impl Output {
    /// Creates an output for the run's first output topic. It has its input's key, or no key if the input is a batch.
    pub fn new(value: impl Into<Vec<u8>>) -> Self {
        Self { value: value.into(), key: None, topic: None, event_type: Vec::new(), metadata: Vec::new() }
    }

    /// Sets the key, which chooses the partition. An output with an empty key follows its input's partition.
    pub fn with_key(self, key: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Chooses one of the run's output topics. Any other name ends the run.
    pub fn with_topic(self, topic: impl Into<String>) -> Self {
        Self { topic: Some(topic.into()), ..self }
    }

    /// Sets the event type. A broker's retention stops at the first segment that has one.
    pub fn with_event_type(self, event_type: impl Into<Vec<u8>>) -> Self {
        Self { event_type: event_type.into(), ..self }
    }

    /// Sets the metadata.
    pub fn with_metadata(self, metadata: impl Into<Vec<u8>>) -> Self {
        Self { metadata: metadata.into(), ..self }
    }

    /// Returns the value.
    pub fn value(&self) -> &[u8] {
        &self.value
    }

    /// Returns the key, or `None` if the output has the default one.
    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    /// Returns the topic, or `None` if the output goes to the default one.
    pub fn topic(&self) -> Option<&str> {
        self.topic.as_deref()
    }

    /// Returns the event type, which is empty if there is none.
    pub fn event_type(&self) -> &[u8] {
        &self.event_type
    }

    /// Returns the metadata, which is empty if there is none.
    pub fn metadata(&self) -> &[u8] {
        &self.metadata
    }
}

/// A result of [`Handler::transform_record`](crate::Handler::transform_record): nothing, bytes or text, an [`Output`],
/// or an `Option` or a `Vec` of those.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be written to an output topic",
    note = "return `Vec<u8>`, `String`, `Output`, or an `Option` or a `Vec` of those"
)]
pub trait IntoOutputs {
    /// Returns the outputs, in the order in which they are written.
    fn into_outputs(self) -> impl Iterator<Item = Output>;
}

impl IntoOutputs for () {
    #[inline]
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        std::iter::empty()
    }
}

impl IntoOutputs for Output {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        std::iter::once(self)
    }
}

impl IntoOutputs for Vec<u8> {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        Output::new(self).into_outputs()
    }
}

impl IntoOutputs for String {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        Output::new(self).into_outputs()
    }
}

impl IntoOutputs for &str {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        Output::new(self).into_outputs()
    }
}

impl<T: IntoOutputs> IntoOutputs for Option<T> {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        self.into_iter().flat_map(T::into_outputs)
    }
}

impl<T: IntoOutputs> IntoOutputs for Vec<T> {
    fn into_outputs(self) -> impl Iterator<Item = Output> {
        self.into_iter().flat_map(T::into_outputs)
    }
}
