//! `cursus_output_t`: the records that a handler adds to its call, for the run's output topics.

use std::ffi::c_void;
use std::sync::Arc;

use cursus_c_pointers::{Address, Array, Count, Out, Required as _, Text, cursus_bytes_t};
use cursus_consumer::driver::Worker;
use cursus_consumer::{Error, ErrorKind, Output, Result};
use cursus_nonpoison::Mutex;

use super::call::cursus_call_t;
use super::call_source::CallSource;
use crate::values::errors::{cursus_error_t, ffi_result};

/// A record for one of the run's output topics. It belongs to its call, so do not free it.
#[derive(Default)]
pub struct cursus_output_t(Mutex<OutputFields>);

#[derive(Default)]
struct OutputFields {
    value: Vec<u8>,
    key: Option<Vec<u8>>,
    topic: Option<String>,
    event_type: Vec<u8>,
    metadata: Vec<u8>,
    /// The first invalid argument. The functions return no error, which a handler could ignore.
    mistake: Option<Error>,
}

/// The outputs of the current call. Each has its own allocation, because C points to it while the list grows.
#[derive(Default)]
pub(super) struct CallOutputs(Mutex<Vec<Arc<cursus_output_t>>>);

impl CallOutputs {
    #[inline]
    pub(super) fn is_empty(&mut self) -> bool {
        self.0.get_mut().is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.0.get_mut().clear();
    }

    /// Moves the outputs to the engine. `default_key` replaces the input's key as their default.
    pub(super) fn pass_to(&mut self, worker: &mut Worker, default_key: Option<&[u8]>) {
        for output in self.0.get_mut().drain(..) {
            let fields = std::mem::take(&mut *output.0.lock());
            match fields.into_output(default_key) {
                Ok(output) => worker.add_output(output),
                Err(mistake) => worker.reject_result("an invalid output", &mistake.to_string()),
            }
        }
    }
}

impl OutputFields {
    fn into_output(self, default_key: Option<&[u8]>) -> Result<Output> {
        if let Some(mistake) = self.mistake {
            return Err(mistake);
        }
        let mut output = Output::new(self.value).with_event_type(self.event_type).with_metadata(self.metadata);
        if let Some(key) = self.key.or_else(|| default_key.map(<[u8]>::to_vec)) {
            output = output.with_key(key);
        }
        if let Some(topic) = self.topic {
            output = output.with_topic(topic);
        }
        Ok(output)
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        match name {
            "value" => Some(&self.value),
            "key" => self.key.as_deref(),
            "topic" => self.topic.as_deref().map(str::as_bytes),
            "event_type" => Some(&self.event_type),
            "metadata" => Some(&self.metadata),
            _ => None,
        }
    }
}

fn update(output: Option<&cursus_output_t>, change: impl FnOnce(&mut OutputFields) -> Result<()>) {
    let Some(output) = output else { return };
    let mut fields = output.0.lock();
    if let Err(mistake) = change(&mut fields) {
        fields.mistake.get_or_insert(mistake);
    }
}

/// Add a record with a copy of `value` to a handler's outputs: `cursus_call_add_output(call, text, strlen(text));`.
/// If the handler then returns true, the run writes its outputs in order, and commits the input once the brokers have
/// stored them. A call that fails, times out or is cancelled writes nothing.
///
/// The output goes to the first topic of `cursus_run_options_set_output_topic`. It has its input's key, or none if the
/// input is a batch. To change that, pass the result to the `cursus_output_set_` functions before the handler returns.
/// The result is NULL only if `call` is, and those functions accept NULL.
///
/// An output that a broker would refuse or damage fails its record permanently, with a cause whose code is
/// `CURSUS_ERR_INVALID_ARGUMENT`. The run itself fails with that code if it has no output topic, or if an argument of
/// these functions is NULL but has a length. A failure callback or a checkpoint loader that adds an output fails.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_add_output<'a>(
    call: Option<&cursus_call_t>,
    value: Array<'a, c_void>,
    length: Count<'a>,
) -> Address<cursus_output_t> {
    let Some(call) = call else { return Address::NULL };
    let fields = match value.bytes(length, "value") {
        Ok(value) => OutputFields { value: value.to_vec(), ..OutputFields::default() },
        Err(mistake) => OutputFields { mistake: Some(mistake), ..OutputFields::default() },
    };
    let output = Arc::new(cursus_output_t(Mutex::new(fields)));
    let address = Address::new(std::slice::from_ref(&*output));
    call.outputs.0.lock().push(output);
    address
}

/// Give an output a copy of `key`, which chooses its partition. With a length of 0 it has no key, and follows its input's
/// partition.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_output_set_key<'a>(
    output: Option<&cursus_output_t>,
    key: Array<'a, c_void>,
    length: Count<'a>,
) {
    update(output, |fields| {
        fields.key = Some(key.bytes(length, "key")?.to_vec());
        Ok(())
    });
}

/// Choose one of the run's output topics. Any other name ends the run. NULL selects the first.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_output_set_topic(output: Option<&cursus_output_t>, topic: Text<'_>) {
    update(output, |fields| {
        fields.topic = topic.optional("topic")?.map(str::to_owned);
        Ok(())
    });
}

/// Give an output a copy of `event_type`. A broker's retention stops at the first segment that has one.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_output_set_event_type<'a>(
    output: Option<&cursus_output_t>,
    event_type: Array<'a, c_void>,
    length: Count<'a>,
) {
    update(output, |fields| {
        fields.event_type = event_type.bytes(length, "event_type")?.to_vec();
        Ok(())
    });
}

/// Give an output a copy of `metadata`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_output_set_metadata<'a>(
    output: Option<&cursus_output_t>,
    metadata: Array<'a, c_void>,
    length: Count<'a>,
) {
    update(output, |fields| {
        fields.metadata = metadata.bytes(length, "metadata")?.to_vec();
        Ok(())
    });
}

/// Get the number of outputs that were added to a context from `cursus_test_call_new`. Fails if one of them has had an
/// invalid argument.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_output_count(
    call: Option<&cursus_call_t>,
    count: Out<'_, usize>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let count = count.required("count")?;
        let call = call.required("call")?;
        if !matches!(call.source, CallSource::Test { .. }) {
            let message = "the call belongs to a run: pass one from cursus_test_call_new";
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let outputs = call.outputs.0.lock();
        if let Some(mistake) = outputs.iter().find_map(|output| output.0.lock().mistake.clone()) {
            return Err(mistake);
        }
        count.put(outputs.len());
        Ok(())
    })
}

/// Get the "value", "key", "topic", "event_type" or "metadata" of a test's output number `index`. The bytes are valid
/// until that field is set again or the context is freed. Returns false if the key or the topic is the default, or if
/// there is no such output or name.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_output_field(
    call: Option<&cursus_call_t>,
    index: usize,
    name: Text<'_>,
    field: Out<'_, cursus_bytes_t>,
) -> bool {
    let Some(call) = call else { return false };
    let Some(name) = name.lossy() else { return false };
    let outputs = call.outputs.0.lock();
    let Some(output) = outputs.get(index) else { return false };
    let fields = output.0.lock();
    field.put_some(fields.get(&name).map(cursus_bytes_t::from))
}
