//! The server and the credentials, from the `AWS_*` variables. No file is read unless a variable names it, and no service is asked.

use std::path::PathBuf;

use rusty_s3::{Bucket, Credentials, UrlStyle};

use crate::commands::storage::Problem;

/// With the pauses between them, these attempts outlast an outage of about a minute.
const ATTEMPTS: u32 = 12;
const CREDENTIALS_ADVICE: &str =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file in AWS_SHARED_CREDENTIALS_FILE";

/// Returns the value of a variable that is set and not empty.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How to reach one bucket.
pub struct Settings {
    pub bucket: Bucket,
    pub credentials: Credentials,
    /// Where `credentials` are from, unless they are from variables.
    pub profile: Option<Profile>,
    /// The file with the trusted CAs. `None`: those of the system.
    pub ca_bundle: Option<PathBuf>,
    /// How often a request is sent at most.
    pub attempts: u32,
}

impl Settings {
    pub fn new(bucket: &str, variable: Variables<'_>) -> Result<Settings, Problem> {
        let bucket = locate(bucket, variable)?;
        let (credentials, profile) = credentials(variable)?;
        let attempts = variable("AWS_MAX_ATTEMPTS").map_or(Some(ATTEMPTS), |text| text.parse().ok());
        let attempts = attempts
            .filter(|attempts| *attempts > 0)
            .ok_or_else(|| Problem::refused("AWS_MAX_ATTEMPTS is invalid", "a whole number of at least 1"))?;
        let ca_bundle = variable("AWS_CA_BUNDLE").map(PathBuf::from);
        Ok(Settings { bucket, credentials, profile, ca_bundle, attempts })
    }
}

fn locate(name: &str, variable: Variables<'_>) -> Result<Bucket, Problem> {
    let is_word = |text: &str, marks: &str| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
    };
    if !is_word(name, ".-_") {
        let advice = "s3://BUCKET/PATH; the server belongs in AWS_ENDPOINT_URL";
        return Err(Problem::refused("the name of the bucket is invalid", advice));
    }
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if !is_word(&region, "-_") {
        return Err(Problem::refused(format!("{region:?} is not a region"), "AWS_REGION=eu-west-1"));
    }
    let named = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
    // Other servers seldom have a host for each bucket, and the certificate of AWS covers no name with a further dot.
    let has_own_host = named.is_none() && is_word(name, "-") && name == name.to_lowercase();
    let style = if has_own_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let endpoint = named.unwrap_or_else(|| format!("https://s3.{region}.{domain}"));
    endpoint.parse().ok().and_then(|url| Bucket::new(url, style, name.to_owned(), region).ok()).ok_or_else(
        || {
            Problem::refused(
                "AWS_ENDPOINT_URL is not a valid URL",
                "https://HOST[:PORT], or the same with http://",
            )
        },
    )
}

fn credentials(variable: Variables<'_>) -> Result<(Credentials, Option<Profile>), Problem> {
    if let Some(credentials) = credentials_of(variable) {
        return Ok((credentials, None));
    }
    let file = variable("AWS_SHARED_CREDENTIALS_FILE")
        .ok_or_else(|| Problem::refused("there are no credentials for S3", CREDENTIALS_ADVICE))?;
    let profile = Profile { file, name: variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()) };
    Ok((profile.read()?, Some(profile)))
}

/// A value from a Kubernetes secret often ends with a newline, which is never part of a key.
fn credentials_of(variable: Variables<'_>) -> Option<Credentials> {
    let value = |name| variable(name).map(|value| value.trim().to_owned());
    let (key, secret) = (value("AWS_ACCESS_KEY_ID")?, value("AWS_SECRET_ACCESS_KEY")?);
    Some(match value("AWS_SESSION_TOKEN") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

/// A section of a credentials file.
pub struct Profile {
    file: String,
    name: String,
}

impl Profile {
    /// The credentials that the file has now.
    pub fn read(&self) -> Result<Credentials, Problem> {
        let Profile { file, name } = self;
        let refused = |error| Problem::refused(error, "check AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE");
        let text = quorate_wal::Io::read(&quorate_wal::StdIo, file.as_ref(), 1 << 20)
            .map_err(|error| refused(format!("could not read {file}: {error}")))?;
        let (text, heading) = (String::from_utf8_lossy(&text), format!("[{name}]"));
        let value = |wanted: &str| {
            let section = text.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
            let mut pairs =
                section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
            pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(wanted)).map(|(_, value)| value.to_owned())
        };
        credentials_of(&value).ok_or_else(|| {
            refused(format!("{file} has no aws_access_key_id and aws_secret_access_key in {heading}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: &str = "AWS_ACCESS_KEY_ID=k AWS_SECRET_ACCESS_KEY=s";

    fn settings(bucket: &str, variables: &str) -> Result<Settings, Problem> {
        let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs: std::collections::BTreeMap<_, _> = pairs.by_ref().collect();
        Settings::new(bucket, &|name| pairs.get(name).map(|value| (*value).to_owned()))
    }

    #[test]
    fn a_bucket_has_its_own_host_only_at_aws_and_without_a_dot() {
        for (bucket, variables, url) in [
            ("b", "", "https://b.s3.us-east-1.amazonaws.com/"),
            ("a.b", "AWS_DEFAULT_REGION=eu-west-1", "https://s3.eu-west-1.amazonaws.com/a.b/"),
            ("b", "AWS_REGION=cn-north-1 AWS_DEFAULT_REGION=x", "https://b.s3.cn-north-1.amazonaws.com.cn/"),
            ("b", "AWS_ENDPOINT_URL=http://store:9000", "http://store:9000/b/"),
            ("b", "AWS_ENDPOINT_URL=http://all AWS_ENDPOINT_URL_S3=https://s3/x", "https://s3/x/b/"),
        ] {
            let settings = settings(bucket, &format!("{KEYS} {variables}")).unwrap();
            assert_eq!(settings.bucket.base_url().as_str(), url);
        }
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        for (bucket, variables, text) in [
            ("", KEYS.to_owned(), "name of the bucket"),
            ("store:9000", KEYS.to_owned(), "name of the bucket"),
            ("b", "AWS_ACCESS_KEY_ID=k AWS_PROFILE=p".to_owned(), "no credentials"),
            ("b", format!("{KEYS} AWS_REGION=a/b"), "not a region"),
            ("b", format!("{KEYS} AWS_ENDPOINT_URL=store:9000"), "AWS_ENDPOINT_URL"),
            ("b", format!("{KEYS} AWS_MAX_ATTEMPTS=0"), "AWS_MAX_ATTEMPTS"),
        ] {
            let problem = settings(bucket, &variables).err().unwrap();
            assert!(problem.to_string().contains(text), "{variables}: {problem}");
        }
    }

    #[test]
    fn credentials_come_from_one_section_of_the_named_file_unless_variables_have_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[half]\naws_access_key_id=h\n[default]\r\naws_access_key_id = d\r\naws_secret_access_key = e=\r\n\
                    [other]\n# aws_access_key_id = x\naws_access_key_id=o\naws_secret_access_key=p\naws_session_token=t\n";
        std::fs::write(&file, text).unwrap();
        let found = |more: &str| {
            let variables = format!("AWS_SHARED_CREDENTIALS_FILE={} {more}", file.path().display());
            let found = settings("b", &variables).ok()?.credentials;
            Some(format!("{} {} {}", found.key(), found.secret(), found.token().unwrap_or("-")))
        };
        assert_eq!(
            ["", "AWS_PROFILE=other", "AWS_PROFILE=half", KEYS].map(found).each_ref().map(Option::as_deref),
            [Some("d e= -"), Some("o p t"), None, Some("k s -")]
        );
    }
}
