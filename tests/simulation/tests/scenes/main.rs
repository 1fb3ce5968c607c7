//! Scripted scenarios that random schedules rarely produce.

mod beyond;
mod half_open;
mod handlers;
mod rolling;
mod slow;
mod topics;
