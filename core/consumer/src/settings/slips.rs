//! Finds group names that are valid, but probably not what the user meant. Such a name creates a new group, which has no
//! committed offsets.

use super::Settings;
use crate::error::{Error, ErrorKind, Result};
use crate::logging;

/// The joiners U+200C and U+200D are not listed, because some scripts need them.
const INVISIBLE: [char; 7] = ['\u{ad}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{202a}', '\u{202c}', '\u{2060}'];

impl Settings {
    /// Refuses a name that is a placeholder, unless the consumer cannot create a group with it.
    pub(super) fn check_group_names(&self) -> Result<()> {
        if self.require_existing_group() {
            return Ok(());
        }
        for (setting, value) in self.group_names() {
            let Some(problem) = find_placeholder(value) else { continue };
            let message = format!(
                "{}={value:?} {problem}: correct the name or, to keep using a group that already has it, set {} to true",
                self.spelled(setting),
                self.spelled("require_existing_group")
            );
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        }
        Ok(())
    }

    pub(crate) fn warn_of_slips(&self) {
        for (setting, value) in self.group_names() {
            let Some(slip) = find_slip(value) else { continue };
            logging::warn!(
                target: "cursus_consumer::stalled",
                "{}={value:?} {slip}. The name is used as it is, so this group does not have the offsets of the one \
                 that you may have meant: correct the value if it is a mistake",
                self.spelled(setting)
            );
        }
    }

    /// Returns the settings that make up the group's name, and their values.
    fn group_names(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let settings = [("group_id", self.group_id()), ("group_template", self.group_template())];
        settings.into_iter().filter_map(|(setting, value)| Some((setting, value?)))
    }
}

fn find_placeholder(name: &str) -> Option<&'static str> {
    if has_variable(name) {
        Some("seems to contain a variable that was not expanded")
    } else if name == "-" {
        Some("is the brokers' placeholder for default-group")
    } else {
        None
    }
}

fn find_slip(name: &str) -> Option<&'static str> {
    if name.contains(['“', '”', '„', '‘', '’', '«', '»']) {
        Some("contains curly quotes")
    } else if name.contains(INVISIBLE) {
        Some("contains an invisible character")
    } else {
        None
    }
}

/// Recognises `${NAME}`, `$(NAME)`, `{{name}}`, `$NAME` and `%NAME%`, but not `$Default` or `a%2Fb%2Fc`.
fn has_variable(name: &str) -> bool {
    let has_brackets = ["${", "$(", "{{"].iter().any(|opening| name.contains(opening));
    let has_capitals = name.split(['$', '%']).skip(1).any(starts_with_capitals);
    has_brackets || has_capitals
}

fn starts_with_capitals(text: &str) -> bool {
    let capitals = text.chars().take_while(|character| character.is_ascii_uppercase() || *character == '_');
    capitals.count() >= 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slip_is_named() {
        for name in ["${GROUP}", "billing-$(STAGE)", "$GROUP", "billing-%ENV%", "{{.Values.group}}"] {
            assert!(find_placeholder(name).unwrap().contains("not expanded"), "{name}");
        }
        assert!(find_placeholder("-").unwrap().contains("default-group"));
        assert!(find_slip("“billing”").unwrap().contains("quotes"));
        assert!(find_slip("billing\u{200b}").unwrap().contains("invisible"));
    }

    #[test]
    fn ordinary_names_have_no_slip() {
        for name in ["BILLING", "a-b", "$Default", "App$Worker", "canary-5%", "caf%C3%A9", "請求", "{group}.{topic}"]
        {
            assert_eq!((find_placeholder(name), find_slip(name)), (None, None), "{name}");
        }
    }
}
