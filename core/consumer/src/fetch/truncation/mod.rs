//! Detects that a log was truncated below the fetch position, and chooses where reading resumes.
//!
//! `history` keeps `fingerprints` of the fetched records. `verifier` reads the leader's log again and runs a `comparison`
//! with them. If they differ, `recovery` chooses the offset to go back to. `checkpoint` compares the log with a stored
//! checkpoint instead. `identity` asks the brokers whether the whole log has been replaced.
//!
//! The check is a small fetch on a second, shared connection. Fingerprints outlive an assignment, unless another member
//! has read further.

mod checkpoint;
mod comparison;
mod fingerprints;
mod history;
mod identity;
mod recovery;
mod verifier;

pub(super) use history::{Claim, SharedHistory};
pub(super) use recovery::Truncation;
pub(super) use recovery::report_replacement;
pub(super) use verifier::{Verdict, Verifier};
