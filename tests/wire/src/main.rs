//! The tests of the public API of `cursus-wire`. They are one program, so that their shared code is compiled only once.

mod binary;
mod golden;
mod hostile;
mod list_limits;
mod memory;
mod roundtrip;
mod validation;
