//! Requests and replies without their types, so that the code that sends, hedges and redirects them is compiled once
//! instead of once per command.

use std::any::Any;

use cursus_wire::{Command, ReplyError, Request};

use crate::transport::socket::{Response, parse};

pub(in crate::transport) struct ErasedRequest {
    pub(super) name: &'static str,
    pub(super) command: Command,
    pub(super) parse: fn(Response) -> Result<ErasedReply, ReplyError>,
}

impl ErasedRequest {
    pub(in crate::transport) fn new<R: Request>(request: &R) -> Self {
        Self {
            name: R::NAME,
            command: request.clone().into(),
            parse: |response| Ok(ErasedReply(Box::new(parse::<R::Reply>(response)?))),
        }
    }
}

pub(in crate::transport) struct ErasedReply(Box<dyn Any + Send>);

impl ErasedReply {
    /// Restores the reply's type. `R` must be the type of the request.
    pub(in crate::transport) fn typed<R: Request>(self) -> R::Reply {
        *self.0.downcast().expect("the request parsed its own reply")
    }
}
