//! Content negotiation: the format of an answer by `Accept`.

use axum::http::{HeaderMap, StatusCode, header};

use crate::problem::Problem;

/// The format of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// `application/json`.
    Json,
    /// `application/octet-stream`: the bytes of the value.
    Raw,
}

/// The format that the client prefers; JSON if it has no preference.
pub(crate) fn format(headers: &HeaderMap) -> Result<Format, Problem> {
    if !headers.contains_key(header::ACCEPT) {
        return Ok(Format::Json);
    }
    let quality = |media_type| preference(headers, media_type).map_or(0, |(_, quality)| quality);
    match (quality("application/json"), quality("application/octet-stream")) {
        (0, 0) => Err(Problem::rejected(
            StatusCode::NOT_ACCEPTABLE,
            "not-acceptable",
            "values are available as application/json and application/octet-stream",
        )),
        (json, raw) if raw > json => Ok(Format::Raw),
        _ => Ok(Format::Json),
    }
}

/// The format of a collection for a client that prefers bytes, which a collection does not have.
pub(crate) fn collection_format(headers: &HeaderMap, type_name: &str) -> Result<Format, Problem> {
    if preference(headers, "application/json").is_some_and(|(_, quality)| quality > 0) {
        return Ok(Format::Json);
    }
    let detail = format!("the key has the type {type_name}, which is available only as application/json");
    Err(Problem::rejected(StatusCode::NOT_ACCEPTABLE, "not-acceptable", detail))
}

/// Whether to send metrics as OpenMetrics: only if `Accept` names it, as readers of the classic format send `*/*` too.
pub(crate) fn prefers_openmetrics(headers: &HeaderMap) -> bool {
    let classic = preference(headers, "text/plain").map_or(0, |(_, quality)| quality);
    preference(headers, "application/openmetrics-text")
        .is_some_and(|(specificity, quality)| specificity == 2 && quality > 0 && quality >= classic)
}

/// Whether `Accept` names HTML, as that of browsers does.
pub(crate) fn names_html(headers: &HeaderMap) -> bool {
    preference(headers, "text/html").is_some_and(|(specificity, quality)| specificity == 2 && quality > 0)
}

/// How specifically `Accept` names `media_type`, and its quality in thousandths.
fn preference(headers: &HeaderMap, media_type: &str) -> Option<(u8, u16)> {
    let texts = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',')).filter_map(|range| matched(range, media_type)).max()
}

/// The same for one media range; `None` if it does not match.
fn matched(range: &str, media_type: &str) -> Option<(u8, u16)> {
    let mut parts = range.split(';').map(str::trim);
    let name = parts.next()?.to_ascii_lowercase();
    let specificity = match name.as_str() {
        "*/*" => 0,
        name if name == media_type => 2,
        name if name.strip_suffix("/*").is_some_and(|kind| media_type.split('/').next() == Some(kind)) => 1,
        _ => return None,
    };
    let quality = parts.find_map(|part| part.strip_prefix("q=").or_else(|| part.strip_prefix("Q=")));
    let quality = match quality {
        None => 1.0,
        Some(text) => text.parse::<f32>().ok().filter(|q| (0.0..=1.0).contains(q))?,
    };
    Some((specificity, (quality * 1000.0) as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiated(accept: &str) -> Option<Format> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, accept.parse().unwrap());
        format(&headers).ok()
    }

    #[test]
    fn json_is_the_default_and_the_better_quality_wins() {
        assert_eq!(format(&HeaderMap::new()).unwrap(), Format::Json);
        for (accept, expected) in [
            ("*/*", Some(Format::Json)),
            ("application/octet-stream", Some(Format::Raw)),
            ("application/octet-stream, application/json", Some(Format::Json)),
            ("application/json;q=0.5, application/octet-stream", Some(Format::Raw)),
            ("text/html, */*;q=0.1", Some(Format::Json)),
            ("application/*, application/json;q=0", Some(Format::Raw)),
            ("text/plain", None),
            ("application/json;q=2", None),
            ("", None),
        ] {
            assert_eq!(negotiated(accept), expected, "{accept:?}");
        }
    }

    #[test]
    fn scrapers_get_the_format_that_they_request() {
        for (scraper, accept, openmetrics) in [
            (
                "Prometheus 2",
                "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                 text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
                true,
            ),
            (
                "Prometheus 3",
                "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
                 application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,\
                 text/plain;version=0.0.4;q=0.2,*/*;q=0.1",
                true,
            ),
            (
                "telegraf",
                "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.7,\
                 text/plain;version=0.0.4;q=0.3",
                false,
            ),
            ("vmagent", "text/plain;version=0.0.4;q=1,*/*;q=0.1", false),
            ("Datadog, text only", "text/plain", false),
            ("curl", "*/*", false),
            ("a browser", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", false),
            ("OpenMetrics excluded", "application/openmetrics-text;q=0, */*", false),
        ] {
            let mut headers = HeaderMap::new();
            assert!(!prefers_openmetrics(&headers), "no Accept: the classic format");
            headers.insert(header::ACCEPT, accept.parse().unwrap());
            assert_eq!(prefers_openmetrics(&headers), openmetrics, "{scraper}");
        }
    }
}
