//! Requests that have no variant in [`Command`].
//!
//! [`Command`] is exhaustive, so a new variant would break its users. New requests are defined here instead. Clients use
//! [`AnyRequest`] and [`AnyCommand`] to send both kinds.

use crate::command::{Argument, Command, Request};
use crate::name::Topic;
use crate::reply;

/// A [`Request`] or a request from this module, with the type of its reply.
pub trait AnyRequest: Into<AnyCommand> + Clone + Send + 'static {
    /// The type of a successful reply.
    type Reply: reply::Reply;

    /// The command name.
    const NAME: &'static str;
}

impl<R: Request> AnyRequest for R {
    type Reply = R::Reply;
    const NAME: &'static str = R::NAME;
}

impl<R: Request> From<R> for AnyCommand {
    fn from(request: R) -> Self {
        Self::Base(request.into())
    }
}

macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident = $word:literal -> $reply:ty { $($(#[$fdoc:meta])* $field:ident: $type:ty,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub struct $name { $($(#[$fdoc])* pub $field: $type,)* }

            impl AnyRequest for $name {
                type Reply = $reply;
                const NAME: &'static str = $word;
            }

            impl From<$name> for AnyCommand {
                fn from(request: $name) -> Self { Self::$name(request) }
            }
        )*

        /// Any command that a client can send.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum AnyCommand {
            /// A command from the [`command`](crate::command) module.
            Base(Command),
            $($(#[$doc])* $name($name),)*
        }

        impl AnyCommand {
            /// Returns the command name.
            pub fn name(&self) -> &'static str {
                match self {
                    Self::Base(command) => command.name(),
                    $(Self::$name(_) => $word,)*
                }
            }

            /// Formats the command line.
            pub fn text(&self) -> String {
                let mut out = String::new();
                match self {
                    Self::Base(command) => return command.text(),
                    $(Self::$name($name { $($field),* }) => {
                        out.push_str($word);
                        $($field.write(stringify!($field), &mut out);)*
                    })*
                }
                out
            }
        }
    };
}

requests! {
    /// Lists a broker's commands and optional features.
    Help = "HELP" -> reply::Capabilities {}
    /// Like [`Metadata`](crate::command::Metadata), but the reply includes the fields that Wire v2 adds.
    DetailedMetadata = "METADATA" -> reply::DetailedMetadata {
        /// The topic.
        topic: Topic,
    }
    /// Reads committed records without a group or a cursor. Wire v2 only, and only if HELP lists it.
    BrowseMessages = "BROWSE_MESSAGES" -> reply::BrowsePage {
        /// The topic.
        topic: Topic,
        /// The partition.
        partition: u32,
        /// The first offset to read.
        from_offset: u64,
        /// The offset to stop before.
        to_offset: Option<u64>,
        /// At most this many records: 1 to 1,000.
        max_records: Option<u32>,
        /// At most this many bytes, up to 4 MiB. A larger first record fails with `record_too_large`.
        max_bytes: Option<u32>,
    }
}
