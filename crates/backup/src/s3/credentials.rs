//! The credentials for S3. No file is read unless a variable names it, and no metadata service is asked.

use std::sync::{Mutex, PoisonError};

use quorate_wal::{Io as _, StdIo};

use super::failure::Failure;
use super::settings::Variables;
use super::web_identity::WebIdentity;
use crate::error::Error;
use crate::profile;

const FILE_BYTES_MAX: u64 = 1 << 20;
const ADVICE: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or AWS_ROLE_ARN and \
                      AWS_WEB_IDENTITY_TOKEN_FILE";

/// An access key. It has no `Debug`, so that no message can show the secret.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) key: String,
    pub(super) secret: String,
    /// The session of a temporary key.
    pub(super) token: Option<String>,
}

/// A source of credentials, with those that it gave last.
pub(super) enum Provider {
    Variables(Credentials),
    File(Profile, Mutex<Credentials>),
    Role(WebIdentity, Mutex<Option<Credentials>>),
}

impl Provider {
    /// The first source that the variables name.
    pub(super) fn new(region: &str, variable: Variables<'_>) -> Result<Provider, Error> {
        if let Some(credentials) = credentials_of(variable) {
            return Ok(Provider::Variables(credentials));
        }
        if let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE") {
            let profile =
                Profile { file, name: variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()) };
            return profile.read().map(|credentials| Provider::File(profile, credentials.into()));
        }
        let token_file = variable("AWS_WEB_IDENTITY_TOKEN_FILE")
            .ok_or_else(|| Error::of_settings("there are no credentials for S3", ADVICE))?;
        Ok(Provider::Role(WebIdentity::new(token_file, region, variable)?, Mutex::default()))
    }

    /// The credentials for the next request.
    pub(super) fn current(&self) -> Result<Credentials, Failure> {
        Ok(match self {
            Provider::Variables(credentials) => credentials.clone(),
            Provider::File(_, last) => last.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            // The other threads wait meanwhile, so that one session serves all of them.
            Provider::Role(identity, last) => match &mut *last.lock().unwrap_or_else(PoisonError::into_inner)
            {
                Some(credentials) => credentials.clone(),
                last @ None => last.insert(identity.assume_role()?).clone(),
            },
        })
    }

    /// Gives up the `refused` credentials if the source has others, and returns whether it has.
    pub(super) fn renew(&self, refused: &Credentials) -> bool {
        match self {
            Provider::Variables(_) => false,
            Provider::File(profile, last) => {
                let Some(new) = profile.read().ok().filter(|new| new != refused) else { return false };
                *last.lock().unwrap_or_else(PoisonError::into_inner) = new;
                true
            }
            Provider::Role(_, last) => {
                last.lock().unwrap_or_else(PoisonError::into_inner).take_if(|last| last == refused);
                true
            }
        }
    }
}

/// The text of a file with credentials or a token.
pub(super) fn read_text(file: &str) -> Result<String, String> {
    let bytes = StdIo
        .read(file.as_ref(), FILE_BYTES_MAX)
        .map_err(|error| format!("could not read {file}: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A value from a Kubernetes secret often ends with a newline, which is never part of a key.
fn credentials_of(variable: Variables<'_>) -> Option<Credentials> {
    let value = |name| variable(name).map(|value| value.trim().to_owned());
    let (key, secret) = (value("AWS_ACCESS_KEY_ID")?, value("AWS_SECRET_ACCESS_KEY")?);
    Some(Credentials { key, secret, token: value("AWS_SESSION_TOKEN") })
}

/// A section of a credentials file.
pub(super) struct Profile {
    file: String,
    name: String,
}

impl Profile {
    /// The credentials that the file has now.
    fn read(&self) -> Result<Credentials, Error> {
        let Profile { file, name } = self;
        let refused = |error| Error::of_settings(error, "check AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE");
        let text = read_text(file).map_err(refused)?;
        let value = |wanted: &str| profile::value(&text, name, wanted).map(str::to_owned);
        credentials_of(&value).ok_or_else(|| {
            refused(format!("{file} has no aws_access_key_id and aws_secret_access_key in [{name}]"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::settings::tests::{KEYS, variables};
    use super::*;

    #[test]
    fn credentials_come_from_one_section_of_the_named_file_unless_variables_have_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[half]\naws_access_key_id=h\n[default]\r\naws_access_key_id = d\r\naws_secret_access_key = e=\r\n\
                    [other]\n# aws_access_key_id = x\naws_access_key_id=o\naws_secret_access_key=p\naws_session_token=t\n";
        std::fs::write(&file, text).unwrap();
        let found = |more: &str| {
            let line = format!("AWS_SHARED_CREDENTIALS_FILE={} {more}", file.path().display());
            let found = Provider::new("r", &variables(&line)).ok()?.current().ok()?;
            Some(format!("{} {} {}", found.key, found.secret, found.token.as_deref().unwrap_or("-")))
        };
        assert_eq!(
            ["", "AWS_PROFILE=other", "AWS_PROFILE=half", KEYS].map(found).each_ref().map(Option::as_deref),
            [Some("d e= -"), Some("o p t"), None, Some("k s -")]
        );
    }
}
