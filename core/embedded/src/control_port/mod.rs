//! The control port: a cluster controlled from another process, or in another language, by lines of JSON.
//!
//! A line is a request, such as `{"id": 1, "do": "kill_broker", "broker": 0}`, and gets a line back: `{"id":1,"ok":true}`,
//! or `{"id":1,"error":{"kind":"no_broker","message":"…"}}`. What can be asked for is
//! [`Cluster`](crate::Cluster)'s methods by their names, with their arguments by name; `commands` lists them. `docs/embedded.md`
//! describes all of it.
//!
//! Who is in the cluster's own process asks for the same by a [`Session`], without any lines.

mod asking;
mod base64;
mod failure;
mod given;
mod lines;
mod record_fields;
mod serving;
mod session;
mod table;

pub use failure::Failure;
pub use given::{Argument, Kind};
pub use serving::serve;
pub use session::Session;
pub use table::{Answer, Command, TABLE};
