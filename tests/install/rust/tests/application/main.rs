//! Runs the service and the recipes against an embedded cluster and failing dependencies.

mod errors;
mod http;
mod postgres;
mod support;
