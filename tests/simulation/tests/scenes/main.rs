//! Scripted scenarios that random schedules rarely produce.

mod beyond;
mod half_open;
mod rolling;
mod slow;
mod topics;
