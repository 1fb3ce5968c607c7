//! Injectable network and randomness.
//!
//! The engine and the embedded cluster use the network and random numbers only through this crate, so that a simulation
//! or a TLS layer can replace them. Time needs no such interface, because tests can pause tokio's clock.
#![forbid(unsafe_code)]

mod network;
mod randomness;
mod tcp;

pub use network::{BoxFuture, Listener, Network, PortReservation, Socket};
pub use randomness::{Randomness, SplitMix, SystemRandomness};
pub use tcp::{Tcp, is_out_of_descriptors};
