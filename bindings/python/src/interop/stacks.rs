//! Reads the stacks of other threads.
//!
//! No Python code runs during a reading, so the GIL is never released, and all stacks are those of one moment.

use std::collections::BTreeMap;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyDict;

/// The outer frames of a deeper stack are left out.
const MAX_FRAMES: usize = 1_000;

/// A frame's file, line and function.
type Frame<'py> = (Bound<'py, PyAny>, u32, Bound<'py, PyAny>);

/// The frames of a thread, outermost first, and the value of its marker.
type Stack<'py> = (Vec<Frame<'py>>, Option<Bound<'py, PyAny>>);

/// Return the frames of these threads, or of all, by thread id. A free-threaded build returns none.
///
/// `markers` maps file names to names of local variables. A stack begins inside the innermost frame that has such a
/// variable, and comes with its value.
#[pyfunction]
#[pyo3(name = "_thread_stacks", signature = (threads, markers, /))]
// PyO3 extracts a list only into an owned vector.
#[allow(clippy::needless_pass_by_value)]
pub(crate) fn thread_stacks<'py>(
    threads: Option<Vec<u64>>,
    markers: &Bound<'py, PyDict>,
) -> PyResult<BTreeMap<u64, Stack<'py>>> {
    // Without the GIL, a thread changes its frames while they are read, which crashes the interpreter.
    if cfg!(Py_GIL_DISABLED) {
        return Ok(BTreeMap::new());
    }

    let innermost_frames = markers.py().import("sys")?.call_method0("_current_frames")?.cast_into::<PyDict>()?;
    let mut stacks = BTreeMap::new();
    for (thread, frame) in innermost_frames {
        let thread: u64 = thread.extract()?;
        if threads.as_ref().is_none_or(|wanted| wanted.contains(&thread)) {
            stacks.insert(thread, read_stack(frame, markers)?);
        }
    }
    Ok(stacks)
}

fn read_stack<'py>(mut frame: Bound<'py, PyAny>, markers: &Bound<'py, PyDict>) -> PyResult<Stack<'py>> {
    let py = frame.py();
    let mut frames = Vec::new();
    let mut marked = None;
    while !frame.is_none() && frames.len() < MAX_FRAMES {
        let code = frame.getattr(intern!(py, "f_code"))?;
        let file = code.getattr(intern!(py, "co_filename"))?;
        if let Some(variable) = markers.get_item(&file)?
            && let Ok(value) = frame.getattr(intern!(py, "f_locals"))?.get_item(variable)
        {
            marked = Some(value);
            break;
        }
        // Some instructions have no line.
        let line = frame.getattr(intern!(py, "f_lineno"))?.extract().unwrap_or(0);
        frames.push((file, line, code.getattr(intern!(py, "co_name"))?));
        frame = frame.getattr(intern!(py, "f_back"))?;
    }
    frames.reverse();
    Ok((frames, marked))
}
