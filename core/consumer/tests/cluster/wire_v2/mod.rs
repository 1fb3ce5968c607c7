//! Engine behaviour that is specific to Wire v2. The shared cases cover the behaviour that both versions have.

mod bad_frames;
mod connect;
mod fetch;
mod groups;
mod offsets;
mod proxy;
mod support;
