//! The checkpoints of a `cursus_call_t`: those that a handler stores, and the one that a loader finds.

use cursus_c_pointers::{Required as _, Text, UserData, text};
use cursus_consumer::{Checkpoint, Error, ErrorKind};

use super::call::{CheckpointTexts, cursus_call_t};
use super::call_source::CallSource;
use crate::values::errors::{cursus_error_t, ffi_result};

/// A callback that loads a partition's stored checkpoint, and ends with `return cursus_call_return_checkpoint(call, text);`.
/// It runs where the handler does, gets the same `user_data`, and reports a failure or an outage in the same way.
pub type cursus_checkpoint_loader_t =
    Option<extern "C" fn(topic: Text<'_>, partition: u32, call: &cursus_call_t, user_data: UserData) -> bool>;

fn texts(call: &cursus_call_t) -> &CheckpointTexts {
    call.checkpoints.texts.get_or_init(|| {
        let Ok(worker) = call.source.worker() else { return CheckpointTexts::default() };
        let convert = |checkpoint: Checkpoint| text(checkpoint.as_str());
        CheckpointTexts { previous: worker.previous_checkpoint().map(convert), next: worker.checkpoint().map(convert) }
    })
}

/// Return the text to store together with the batch, which is valid until the handler returns. It is safe in a file name,
/// and a partition's checkpoints sort by their offsets. Returns NULL without `cursus_run_options_set_load_checkpoint`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_checkpoint(call: Option<&cursus_call_t>) -> Text<'_> {
    call.and_then(|call| texts(call).next.as_deref()).map_or(Text::NULL, Text::new)
}

/// Return the text that `cursus_call_checkpoint` replaces, or NULL for the partition's first. If the destination has
/// another, the handler must store nothing, and fail.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_previous_checkpoint(call: Option<&cursus_call_t>) -> Text<'_> {
    call.and_then(|call| texts(call).previous.as_deref()).map_or(Text::NULL, Text::new)
}

/// Set the result of a checkpoint loader, and return true. `checkpoint` is copied. It is the stored text, the decimal
/// digits of a plain offset, or NULL to start at the partition's oldest record.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_return_checkpoint(call: Option<&cursus_call_t>, checkpoint: Text<'_>) -> bool {
    let Some(call) = call else { return false };
    *call.checkpoints.loaded.lock() = checkpoint.lossy().map(String::from);
    true
}

/// Give a context from `cursus_test_call_new` copies of its checkpoints, before they are read. `previous` may be NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_set_checkpoints(
    call: Option<&cursus_call_t>,
    previous: Text<'_>,
    checkpoint: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let call = call.required("call")?;
        let previous = previous.optional("previous")?.map(text);
        let next = Some(text(checkpoint.required("checkpoint")?));
        let is_test = matches!(call.source, CallSource::Test { .. });
        if !is_test || call.checkpoints.texts.set(CheckpointTexts { previous, next }).is_err() {
            let message = "the call already has its checkpoints: pass a new one from cursus_test_call_new";
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        Ok(())
    })
}
