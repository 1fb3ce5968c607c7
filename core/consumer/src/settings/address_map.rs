//! The `address_map` setting: where to connect instead of an address that a broker advertises.

use std::collections::BTreeMap;

use super::Value;
use super::value::{Context, Field, cut};
use crate::address::Address;
use crate::error::{Error, ErrorKind, Result};

const FORM: &str = "write each entry as advertised=reachable, such as broker-1:9000=localhost:19001";

/// The entries of `address_map`, both as configured and parsed.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AddressMap {
    written: Vec<String>,
    /// The reachable addresses, by the [`key`] of the advertised ones.
    targets: BTreeMap<Address, Address>,
}

impl AddressMap {
    /// Returns the address that replaces this one, if any. A replacement is not looked up again.
    pub(crate) fn get(&self, address: &Address) -> Option<&Address> {
        self.targets.get(&key(address))
    }

    fn add(&mut self, entry: &str) -> Result<(), String> {
        let (from, to) = entry.split_once('=').ok_or_else(|| format!("it has no \"=\": {FORM}"))?;
        if to.contains('=') {
            return Err("it has more than one \"=\": separate the entries with commas".to_owned());
        }

        let parse = |text: &str, side: &str| {
            text.trim().parse::<Address>().map_err(|problem| format!("the {side} address is not host:port: {problem}"))
        };
        let from = parse(from, "advertised")?;
        let to = parse(to, "reachable")?;
        let earlier = self.targets.entry(key(&from)).or_insert_with(|| to.clone());
        if *earlier != to {
            return Err(format!("{from} is already mapped to {earlier}: keep one"));
        }
        self.written.push(entry.to_owned());
        Ok(())
    }
}

/// Host names are not case-sensitive.
fn key(address: &Address) -> Address {
    Address::new(address.host.to_ascii_lowercase(), address.port)
}

impl Field for AddressMap {
    type Borrowed<'a> = &'a [String];

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let name = context.spelling.spell(context.row.name);
        let invalid = |message| Error::new(ErrorKind::InvalidSetting, message);
        let texts = context.list(value).map_err(|error| invalid(format!("{error}; {FORM}")))?;
        // Normalization does not split text that contains `=`.
        let entries = texts.iter().flat_map(|text| text.split([',', ';', '\n'])).map(str::trim);
        // User information or a query string may contain a secret, so do not print any part of such text.
        let may_be_secret = texts.iter().any(|text| text.contains(['@', '?']));

        let mut map = Self::default();
        for entry in entries.filter(|entry| !entry.is_empty()) {
            map.add(entry).map_err(|problem| {
                let shown = if may_be_secret { "an entry".to_owned() } else { format!("{:?}", cut(entry)) };
                invalid(format!("{name} has {shown}, which is not accepted: {problem}"))
            })?;
        }
        Ok(map)
    }

    fn given(&self) -> &[String] {
        &self.written
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::{Settings, Value};

    fn build(map: impl Into<Value>) -> Result<Settings, String> {
        Settings::builder().brokers("a:1").topic("t").address_map(map).build().map_err(|error| error.to_string())
    }

    #[test]
    fn entries_are_read_from_lists_and_from_text() {
        let forms = [
            Value::from(vec!["A:1=b:2", "[::1]:3=a:1"]),
            "A:1=b:2,[::1]:3=a:1".into(),
            "[::1]:3 = a:1;\n A:1 = b:2, a:1=b:2,".into(),
            r#"["A:1=b:2", "[::1]:3=a:1"]"#.into(),
        ];
        for form in forms {
            let map = build(form).unwrap().mapped_addresses();
            let target = |from: &str| map.get(&from.parse().unwrap()).map(ToString::to_string);
            assert_eq!(["a:1", "[::1]:3", "a:2"].map(target), [Some("b:2".into()), Some("a:1".into()), None]);
        }
        assert_eq!(build("").unwrap().address_map(), None);
    }

    #[test]
    fn a_wrong_entry_is_named_with_its_problem() {
        for (value, expected) in [
            (Value::from("a:1"), r#"address_map has "a:1", which is not accepted: it has no "=": write each"#),
            ("a=b:2".into(), "the advertised address is not host:port: the port is missing"),
            ("a:1=b:0".into(), "the reachable address is not host:port: the port must be from 1"),
            ("a:1=b:2 c:3=d:4".into(), "separate the entries with commas"),
            ("a:1=b:2,A:1=c:3".into(), "A:1 is already mapped to b:2"),
            ("a:1=user:hunter,2@b:2".into(), "address_map has an entry, which is not accepted"),
            (Value::Other("a dict".into()), "such as broker-1:9000=localhost:19001"),
        ] {
            let message = build(value).unwrap_err();
            assert!(message.contains(expected) && !message.contains("hunter"), "{message}");
        }
    }

    #[test]
    fn a_token_needs_encryption_if_its_broker_is_mapped_to_a_remote_host() {
        let build = |broker: &str, map: &str| {
            Settings::builder().brokers(broker).topic("t").principal("p").auth_token("x").address_map(map).build()
        };
        build("remote:1", "remote:1=localhost:2").unwrap();
        let error = build("localhost:2", "localhost:2=remote:1").unwrap_err();
        assert!(error.to_string().contains("isn't sent to remote:1"), "{error}");
    }
}
