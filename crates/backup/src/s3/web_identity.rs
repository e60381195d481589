//! Exchanges the token of a web identity, such as a service account of Kubernetes, for temporary credentials.
//!
//! Source: `AssumeRoleWithWebIdentity` in the API reference of AWS STS.

use ureq::http::Method;

use super::credentials::{Credentials, read_text};
use super::failure::Failure;
use super::server::Server;
use super::settings::{Variables, endpoint};
use super::signature::encode;
use crate::error::Error;

const ADVICE: &str =
    "check AWS_ROLE_ARN, the trust policy of that role, AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ENDPOINT_URL_STS";

/// A role, and the token that allows taking it.
pub(super) struct WebIdentity {
    role: String,
    session: String,
    token_file: String,
    url: String,
    server: Server,
}

impl WebIdentity {
    /// Sends nothing yet.
    pub(super) fn new(
        token_file: String,
        region: &str,
        variable: Variables<'_>,
    ) -> Result<WebIdentity, Error> {
        let role = variable("AWS_ROLE_ARN").ok_or_else(|| {
            Error::of_settings("AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not", "set both")
        })?;
        read_text(&token_file).map_err(|why| Error::of_settings(why, "check AWS_WEB_IDENTITY_TOKEN_FILE"))?;
        let session = variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "kvctl".to_owned());
        let url = endpoint("sts", region, variable);
        Ok(WebIdentity { role, session, token_file, server: Server::new(&url, variable)?, url })
    }

    /// New credentials, in one attempt.
    pub(super) fn assume_role(&self) -> Result<Credentials, Failure> {
        self.request().map_err(|failure| Failure {
            why: format!("{} gave no credentials: {}", self.url, failure.why),
            advice: ADVICE.to_owned(),
            ..failure
        })
    }

    fn request(&self) -> Result<Credentials, Failure> {
        // The token expires too, and is then replaced in its file.
        let token = read_text(&self.token_file).map_err(|why| Failure::permanent(why, ADVICE))?;
        let form = encode(&[
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", self.role.trim()),
            ("RoleSessionName", &self.session),
            ("WebIdentityToken", token.trim()),
        ]);
        let headers = [("content-type", "application/x-www-form-urlencoded".to_owned())].into();
        let response = self.server.exchange(&Method::POST, &self.url, &headers, form.as_bytes())?;
        match ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| response.field(name)) {
            [Some(key), Some(secret), token @ Some(_)] => Ok(Credentials { key, secret, token }),
            _ => Err(Failure::of_response(&response)),
        }
    }
}
