//! Scripted scenarios that random schedules rarely produce.

mod beyond;
mod dead_letters;
mod fast_handlers;
mod half_open;
mod handlers;
mod idle;
mod incidents;
mod letter_contents;
mod lost_tail;
mod rolling;
mod sessions;
mod slow;
mod streams;
mod topics;
