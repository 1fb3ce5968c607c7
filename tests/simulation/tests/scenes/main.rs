//! Scripted scenarios that random schedules rarely produce.

mod beyond;
mod half_open;
mod handlers;
mod rolling;
mod sessions;
mod slow;
mod topics;
