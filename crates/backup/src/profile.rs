//! Reads one profile of a file in the format of `~/.aws/credentials`.

/// The value of `wanted`, in any letter case, in the profile `name` of `text`.
pub(crate) fn value<'a>(text: &'a str, name: &str, wanted: &str) -> Option<&'a str> {
    let heading = format!("[{name}]");
    let section = text.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
    let mut pairs = section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
}

/// A credentials file with no more than a backup reads of the profile `name` in `text`. `None`: that profile has no access key.
pub fn only_profile(text: &str, name: &str) -> Option<String> {
    let line = |key| Some(format!("{key} = {}\n", value(text, name, key).filter(|value| !value.is_empty())?));
    let (key, secret) = (line("aws_access_key_id")?, line("aws_secret_access_key")?);
    Some(format!("[{name}]\n{key}{secret}{}", line("aws_session_token").unwrap_or_default()))
}
