//! Scripted scenarios that random schedules rarely produce.

mod beyond;
mod dead_letters;
mod half_open;
mod handlers;
mod lost_tail;
mod rolling;
mod sessions;
mod slow;
mod streams;
mod topics;
