//! Validated names for command arguments.
//!
//! Commands are space-separated `key=value` pairs without quoting, so a name with a space, quote or line break could
//! inject an argument or a command. These types reject such names. They also reject commas and brackets, which delimit
//! lists in replies. A name may contain `=`, because brokers split a pair at the first one.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use thiserror::Error;
use zeroize::Zeroizing;

/// The longest name, in bytes of UTF-8.
pub const MAX_NAME: usize = 255;

/// The maximum length of a credential. Signed tokens can be long.
const MAX_SECRET: usize = 4096;

/// The key of a record's value. Wherever it occurs, the broker takes the rest of the command as that value.
const MESSAGE_KEY: &str = "message=";

/// The rule for names, as shown in error messages.
const NAME_RULE: &str = "spaces, quotes, commas, brackets, control characters and \"message=\" are not allowed";

/// The rule for credentials, as shown in error messages. Commas and brackets are allowed, because credentials never
/// appear in lists.
const CREDENTIAL_RULE: &str = "spaces, control characters and \"message=\" are not allowed";

/// The rule for principals, as shown in error messages. It adds to the rule for credentials, because brokers echo the
/// principal in replies, where a leading quote or bracket would be misparsed.
const PRINCIPAL_RULE: &str =
    "spaces, control characters and \"message=\" are not allowed, nor '\"' and '[' at the beginning";

/// The error for a name that is not valid in a command.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidName {
    /// The name is empty.
    #[error("{kind} is empty")]
    Empty {
        /// The kind of name, such as `topic`, `group` or `member`.
        kind: &'static str,
    },
    /// The name exceeds [`MAX_NAME`] bytes, or 4,096 bytes for a credential.
    #[error("{kind} of {length} bytes is over the limit of {most}")]
    TooLong {
        /// The kind of name.
        kind: &'static str,
        /// The name's length in bytes.
        length: usize,
        /// The maximum length.
        most: usize,
    },
    /// The name contains a forbidden character, such as one that separates arguments or list entries.
    #[error("{kind} {value:?} has {character:?} at byte {at}: {rule}")]
    Character {
        /// The kind of name.
        kind: &'static str,
        /// The refused name.
        value: String,
        /// The first character that isn't allowed.
        character: char,
        /// The character's byte position.
        at: usize,
        /// The rule that the name violates.
        rule: &'static str,
    },
    /// A credential contains a forbidden character. The value is omitted because it is secret.
    #[error("{kind} has a character that is not allowed at byte {at}: {CREDENTIAL_RULE}")]
    Secret {
        /// The kind of credential.
        kind: &'static str,
        /// The byte position of the first forbidden character.
        at: usize,
    },
}

/// Whether `c` is whitespace, a control character, a byte order mark or the replacement character.
fn is_forbidden(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{feff}' | '\u{fffd}')
}

/// Finds the first character that is forbidden in a credential.
fn forbidden_in_credential(value: &str) -> Option<(usize, char)> {
    let message = value.find(MESSAGE_KEY).map(|at| (at, 'm'));
    value.char_indices().find(|(_, c)| is_forbidden(*c)).or(message)
}

/// Finds the first character that is forbidden in a name.
fn forbidden_in_name(value: &str) -> Option<(usize, char)> {
    let divides = |c| is_forbidden(c) || matches!(c, '"' | '\'' | '`' | ',' | '[' | ']');
    let message = value.find(MESSAGE_KEY).map(|at| (at + MESSAGE_KEY.len() - 1, '='));
    value.char_indices().find(|(_, c)| divides(*c)).or(message)
}

fn check_length(kind: &'static str, value: &str, most: usize) -> Result<(), InvalidName> {
    match value.len() {
        0 => Err(InvalidName::Empty { kind }),
        length if length > most => Err(InvalidName::TooLong { kind, length, most }),
        _ => Ok(()),
    }
}

fn check(kind: &'static str, value: &str, rule: &'static str) -> Result<(), InvalidName> {
    check_length(kind, value, MAX_NAME)?;
    // Brokers echo the principal in replies, where a leading quote or bracket would open a quoted value or a list.
    let opening = || value.char_indices().next().filter(|(_, c)| matches!(c, '"' | '['));
    let wrong =
        if rule == NAME_RULE { forbidden_in_name(value) } else { opening().or_else(|| forbidden_in_credential(value)) };
    match wrong {
        Some((at, character)) => Err(InvalidName::Character { kind, value: value.to_owned(), character, at, rule }),
        None => Ok(()),
    }
}

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident = $kind:literal, $rule:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash)]
        pub struct $name(Arc<str>);

        impl Ord for $name {
            /// Most lookups in a map of partitions compare clones of one name, which needs no look at the text.
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {
            /// Validates a name.
            ///
            /// # Errors
            ///
            /// The name is empty, exceeds 255 bytes or contains a forbidden character.
            pub fn new(value: impl AsRef<str>) -> Result<Self, InvalidName> {
                let value = value.as_ref();
                check($kind, value, $rule)?;
                Ok(Self(value.into()))
            }

            /// The name's text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = InvalidName;
            fn from_str(value: &str) -> Result<Self, InvalidName> {
                Self::new(value)
            }
        }
    )*};
}

names! {
    /// A topic's name.
    Topic = "topic", NAME_RULE;
    /// A consumer group's name.
    Group = "group", NAME_RULE;
    /// A member id: the client's prefix, followed by a suffix that the broker adds.
    Member = "member", NAME_RULE;
    /// Any other command argument without whitespace, such as a producer id, a transactional id or a feature name.
    Text = "value", NAME_RULE;
    /// A user name for authentication. It may be a distinguished name such as `CN=…,O=…`.
    Principal = "principal", PRINCIPAL_RULE;
}

impl Topic {
    /// Whether the name contains a wildcard. Brokers treat such a name as a pattern, so no topic can have it.
    pub fn is_pattern(&self) -> bool {
        self.as_str().contains(['*', '?'])
    }
}

/// A credential of 1 to 4,096 bytes. It is redacted in output, and zeroized when the last clone is dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<Zeroizing<String>>);

impl Secret {
    /// Validates a credential. `kind` names it in error messages.
    ///
    /// # Errors
    ///
    /// The value is empty or too long, or contains whitespace, a control character, a byte order mark, U+FFFD or
    /// `message=`.
    pub fn new(kind: &'static str, value: impl AsRef<str>) -> Result<Self, InvalidName> {
        let value = value.as_ref();
        check_length(kind, value, MAX_SECRET)?;
        match forbidden_in_credential(value) {
            Some((at, _)) => Err(InvalidName::Secret { kind, at }),
            None => Ok(Self(Arc::new(value.to_owned().into()))),
        }
    }

    /// Returns the secret value. Never log it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_names_are_rejected_and_reported() {
        for bad in [
            "a b",
            "a\tb",
            "a\nb",
            "a\rb",
            "a.message=b",
            "a\"b",
            "a'b",
            "a`b",
            "a\0b",
            "a\u{7f}",
            "a\u{a0}b",
            "a\u{2028}b",
            "a,b",
            "[a",
            "a]",
            "\u{85}",
        ] {
            let error = Topic::new(bad).unwrap_err();
            assert!(
                matches!(&error, InvalidName::Character { kind: "topic", value, .. } if value == bad),
                "{bad:?}: {error}"
            );
        }
        assert_eq!(Group::new("").unwrap_err().to_string(), "group is empty");
        assert_eq!(
            Member::new("a b").unwrap_err().to_string(),
            "member \"a b\" has ' ' at byte 1: spaces, quotes, commas, brackets, control characters and \"message=\" are not allowed"
        );
        assert!(matches!(Topic::new("message=x"), Err(InvalidName::Character { character: '=', at: 7, .. })));
        assert!(matches!(Topic::new("x".repeat(256)), Err(InvalidName::TooLong { length: 256, .. })));
    }

    #[test]
    fn ordinary_names_and_other_scripts_pass() {
        for good in [
            "orders",
            "env=prod",
            "message",
            "a.b_c-d",
            "zákazníci",
            "주문",
            "m-0397",
            "billing~m-1",
            "x".repeat(255).as_str(),
        ] {
            assert_eq!(Topic::new(good).unwrap().as_str(), good);
        }
    }

    #[test]
    fn common_credential_formats_are_accepted() {
        let signed = format!("{0}.{0}.{0}", "eyJhbGciOiJub25lIn0_-".repeat(40));
        for good in ["p8Xw/q0+Zk3vJ2s9rQ1uYt5nB7mC4dEf6gHiKlMnOpQ=", &signed, "a,b[c]\"'`", "\u{17e}"] {
            assert_eq!(Secret::new("token", good).unwrap().expose(), good);
        }
        assert_eq!(Principal::new("CN=billing,O=Example").unwrap().as_str(), "CN=billing,O=Example");
        for bad in ["", "a b", "a\nb", "a\0", "\u{a0}", "xmessage=y", &"x".repeat(4097)] {
            assert!(Secret::new("token", bad).is_err() && Principal::new(bad).is_err(), "{bad:.20?}");
        }
        assert!(Principal::new("\"a").is_err() && Principal::new("[a").is_err());
    }

    #[test]
    fn a_secret_is_in_no_message() {
        let error = Secret::new("auth_token", "hunter2 x").unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert!(!format!("{error:?}").contains("hunter2"));
        assert_eq!(format!("{:?}", Secret::new("auth_token", "hunter2").unwrap()), "<secret>");
    }
}
