//! A list of host names.

use super::setting::{Setting, Written};

/// Names without ports, written with commas between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames(pub Vec<String>);

impl Setting for HostNames {
    const EXPECTED: &'static str =
        "names of hosts without port, with commas between them: \"kv.example.com, kv\"";
    const WRITTEN: Written = Written::Text;

    fn from_text(text: &str) -> Option<Self> {
        let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let name = |name: &str| {
            let name = name.trim();
            (!name.is_empty() && name.chars().all(valid)).then(|| name.to_owned())
        };
        if text.trim().is_empty() {
            return Some(HostNames::default());
        }
        text.split(',').map(name).collect::<Option<_>>().map(HostNames)
    }

    fn to_toml(&self) -> String {
        format!("\"{}\"", self.0.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written_and_what_is_no_name_is_refused() {
        let names = HostNames::from_text(" kv.example.com,kv ").unwrap();
        assert_eq!(names.0, ["kv.example.com", "kv"]);
        assert_eq!(HostNames::from_text(names.to_toml().trim_matches('"')), Some(names));
        assert_eq!(HostNames::from_text(""), Some(HostNames::default()));
        for bad in ["kv:7380", "http://kv", "kv,", "*", "a b"] {
            assert_eq!(HostNames::from_text(bad), None, "{bad}");
        }
    }
}
