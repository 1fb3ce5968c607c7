//! What a service needs around its consumers: a monitoring server and a stop on signals. Each is a Cargo feature. They
//! use only the consumer's handle, and the engine does not know them.

#[cfg(feature = "monitoring")]
pub(crate) mod monitoring;
mod own_thread;
#[cfg(feature = "signals")]
mod signals;
