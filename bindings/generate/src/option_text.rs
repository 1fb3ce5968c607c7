//! The documentation of a run option that several languages share.

use cursus_consumer::settings::{OptionKind, RunOption};

use crate::pages::with_separators;
use crate::paragraph;

/// Describes the setting that supplies a run option, whose argument has the name `argument`.
pub(crate) fn describe_setting(row: &RunOption, argument: &str) -> String {
    let unit = if row.kind == OptionKind::Duration { ", in milliseconds" } else { "" };
    format!("The option `{argument}` of each run that does not pass it{unit}. {}", paragraph(row.doc))
}

/// Describes an option's limits and its default, to follow its documentation.
pub(crate) fn limits_and_default(row: &RunOption) -> String {
    let max = row.max.map(|max| format!("At most {}. ", with_separators(max))).unwrap_or_default();
    format!("{max}Default: {}.", row.default)
}
