//! A list of host names.

/// Names without ports, written with commas between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames(pub Vec<String>);

pub(super) fn is_host_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setting::Setting;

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
