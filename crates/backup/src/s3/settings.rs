//! The address of the bucket and the options of its requests, from environment variables.

use super::address::Address;
use super::signature::Headers;
use crate::error::Error;

/// With the pauses between them, these attempts outlast an outage of about a minute.
const ATTEMPTS: u32 = 12;
/// The header that names the kind of encryption, in requests and responses.
pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// Returns the value of a variable that is set and not empty.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How to reach one bucket.
pub(super) struct Settings {
    pub(super) bucket: Address,
    pub(super) region: String,
    /// The headers that ask the server to encrypt a new object.
    pub(super) encryption: Headers<'static>,
    /// How often a request is sent at most.
    pub(super) attempts: u32,
}

impl Settings {
    pub(super) fn new(bucket: &str, variable: Variables<'_>) -> Result<Settings, Error> {
        let (bucket, region) = locate(bucket, variable)?;
        let attempts = variable("AWS_MAX_ATTEMPTS").map_or(Some(ATTEMPTS), |text| text.parse().ok());
        let attempts = attempts.filter(|attempts| *attempts > 0).ok_or_else(|| {
            Error::of_settings("AWS_MAX_ATTEMPTS is invalid", "a whole number of at least 1")
        })?;
        Ok(Settings { bucket, region, encryption: encryption(variable)?, attempts })
    }
}

/// The address and the region of the bucket `name`.
fn locate(name: &str, variable: Variables<'_>) -> Result<(Address, String), Error> {
    let is_word = |text: &str, marks: &str| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
    };
    if !is_word(name, ".-_") {
        let advice = "s3://BUCKET/PATH; the server belongs in AWS_ENDPOINT_URL";
        return Err(Error::of_settings("the name of the bucket is invalid", advice));
    }
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if !is_word(&region, "-_") {
        return Err(Error::of_settings(format!("{region:?} is not a region"), "AWS_REGION=eu-west-1"));
    }
    let has_own_host = match variable("KV_S3_ADDRESSING").as_deref() {
        // Other servers seldom have a host for each bucket, and the certificate of AWS covers no name with a further dot.
        None => named_endpoint("s3", variable).is_none() && is_word(name, "-") && name == name.to_lowercase(),
        Some("path") => false,
        Some("virtual") => true,
        Some(_) => return Err(Error::of_settings("KV_S3_ADDRESSING is invalid", "`virtual` or `path`")),
    };
    let server = Address::of_server(&endpoint("s3", &region, variable)).ok_or_else(invalid_endpoint)?;
    if !has_own_host {
        return Ok((server.bucket_in_path(name), region));
    }
    let error = "KV_S3_ADDRESSING=virtual needs a server with a host name, and a bucket in lower case";
    let bucket =
        server.bucket_in_host(name).ok_or_else(|| Error::of_settings(error, "KV_S3_ADDRESSING=path"))?;
    Ok((bucket, region))
}

/// The URL of `service`, which is that of AWS unless a variable names another.
pub(super) fn endpoint(service: &str, region: &str, variable: Variables<'_>) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    named_endpoint(service, variable).unwrap_or_else(|| format!("https://{service}.{region}.{domain}"))
}

fn named_endpoint(service: &str, variable: Variables<'_>) -> Option<String> {
    let own = variable(&format!("AWS_ENDPOINT_URL_{}", service.to_uppercase()));
    own.or_else(|| variable("AWS_ENDPOINT_URL")).map(|url| url.trim().to_owned())
}

pub(super) fn invalid_endpoint() -> Error {
    let error = "AWS_ENDPOINT_URL, AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL_STS is not a valid URL";
    Error::of_settings(error, "https://HOST[:PORT], or the same with http://")
}

fn encryption(variable: Variables<'_>) -> Result<Headers<'static>, Error> {
    let [kind, key] =
        ["KV_S3_ENCRYPTION", "KV_S3_KMS_KEY"].map(|name| variable(name).map(|value| value.trim().to_owned()));
    if key.as_ref().is_some_and(|key| key.is_empty() || key.contains(|c: char| !c.is_ascii_graphic())) {
        return Err(Error::of_settings("KV_S3_KMS_KEY is invalid", "the id, the alias or the ARN of a key"));
    }
    let kind = match (kind.as_deref(), &key) {
        (None, None) => return Ok(Headers::new()),
        (None, Some(_)) => "aws:kms",
        (Some(kind @ "AES256"), None) | (Some(kind @ ("aws:kms" | "aws:kms:dsse")), _) => kind,
        (Some(_), _) => {
            let advice = "`aws:kms` or `aws:kms:dsse`, or `AES256` without KV_S3_KMS_KEY";
            return Err(Error::of_settings("KV_S3_ENCRYPTION is invalid", advice));
        }
    };
    Ok(key.map(|key| (KMS_KEY, key)).into_iter().chain([(ENCRYPTION, kind.to_owned())]).collect())
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::client::Client;
    use super::*;

    pub(crate) const KEYS: &str = "AWS_ACCESS_KEY_ID=k AWS_SECRET_ACCESS_KEY=s";

    /// The variables that `line` sets.
    pub(crate) fn variables(line: &str) -> impl Fn(&str) -> Option<String> {
        move |name| {
            line.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        }
    }

    #[test]
    fn by_default_a_bucket_has_its_own_host_only_at_aws_and_without_a_dot() {
        for (bucket, line, url) in [
            ("b", "", "https://b.s3.us-east-1.amazonaws.com/"),
            ("a.b", "AWS_DEFAULT_REGION=eu-west-1", "https://s3.eu-west-1.amazonaws.com/a.b/"),
            ("b", "AWS_REGION=cn-north-1 AWS_DEFAULT_REGION=x", "https://b.s3.cn-north-1.amazonaws.com.cn/"),
            ("b", "AWS_ENDPOINT_URL=http://store:9000", "http://store:9000/b/"),
            ("b", "AWS_ENDPOINT_URL=http://all AWS_ENDPOINT_URL_S3=https://s3/x", "https://s3/x/b/"),
            ("b", "AWS_ENDPOINT_URL=http://store:9000 KV_S3_ADDRESSING=virtual", "http://b.store:9000/"),
            ("b", "KV_S3_ADDRESSING=path", "https://s3.us-east-1.amazonaws.com/b/"),
        ] {
            let settings = Settings::new(bucket, &variables(line)).unwrap();
            assert_eq!(settings.bucket.to_string(), url);
        }
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        for (bucket, line, text) in [
            ("", KEYS.to_owned(), "name of the bucket"),
            ("store:9000", KEYS.to_owned(), "name of the bucket"),
            ("b", "AWS_ACCESS_KEY_ID=k AWS_PROFILE=p".to_owned(), "no credentials"),
            ("b", format!("{KEYS} AWS_REGION=a/b"), "not a region"),
            ("b", format!("{KEYS} AWS_ENDPOINT_URL=store:9000"), "AWS_ENDPOINT_URL"),
            ("b", format!("{KEYS} AWS_MAX_ATTEMPTS=0"), "AWS_MAX_ATTEMPTS"),
            ("b", "KV_S3_ADDRESSING=host".to_owned(), "KV_S3_ADDRESSING"),
            ("b", "KV_S3_ADDRESSING=virtual AWS_ENDPOINT_URL=http://[::1]".to_owned(), "a host name"),
            ("B", "KV_S3_ADDRESSING=virtual".to_owned(), "lower case"),
            ("b", "KV_S3_ENCRYPTION=AES256 KV_S3_KMS_KEY=k".to_owned(), "KV_S3_ENCRYPTION"),
            ("b", "KV_S3_KMS_KEY=a\nb".to_owned(), "KV_S3_KMS_KEY"),
            ("b", "AWS_WEB_IDENTITY_TOKEN_FILE=missing".to_owned(), "AWS_ROLE_ARN is not"),
            ("b", "AWS_WEB_IDENTITY_TOKEN_FILE=missing AWS_ROLE_ARN=r".to_owned(), "could not read missing"),
        ] {
            let problem = Client::new(bucket, &variables(&line)).err().unwrap();
            assert!(problem.to_string().contains(text), "{line}: {problem}");
        }
    }
}
