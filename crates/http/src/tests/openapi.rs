//! Compares the OpenAPI document with the routes.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{TestServer, admin, dashboard};
use crate::routes;

pub(super) fn document() -> Value {
    serde_json::from_slice(include_bytes!("../../openapi.json")).unwrap()
}

/// A listener that serves `path`.
fn server_of(path: &str) -> TestServer {
    match path {
        "/api/v1/recording" => dashboard::recording(),
        _ if path.contains("/admin/") => admin::server(Err(String::new())).0,
        _ => TestServer::new(),
    }
}

#[tokio::test(start_paused = true)]
async fn the_view_has_exactly_the_fields_that_are_described() {
    let view = dashboard::view(&TestServer::new(), "").await;
    let names = |object: &Value| object.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    for (schema, object) in [("View", &view), ("ViewNode", &view["nodes"][0])] {
        let mut described = names(&document()["components"]["schemas"][schema]["properties"]);
        // This cluster has one data centre, so these must be left out.
        described.retain(|name| name != "datacenters" && name != "datacenter");
        assert_eq!(described, names(object));
    }
}

#[test]
fn every_route_is_described_and_nothing_else() {
    let described: BTreeSet<String> = document()["paths"].as_object().unwrap().keys().cloned().collect();
    let routed: BTreeSet<String> = ["/", "/api/v1/admin/", "/api/v1/recording"]
        .into_iter()
        .flat_map(|path| routes::table(&server_of(path).frontend.role))
        .map(|(path, ..)| path.replace("{*key}", "{key}"))
        .filter(|path| path != "/api/v1/store/")
        .collect();
    assert_eq!(described, routed);
}

#[tokio::test(start_paused = true)]
async fn every_path_offers_exactly_the_methods_that_are_described() {
    for (path, item) in document()["paths"].as_object().unwrap() {
        let server = server_of(path);
        let reply = server.send(&format!("PATCH {}", path.replace("{key}", "k")), "", "").await;
        assert_eq!(reply.status, 405, "{path}");
        let allowed: BTreeSet<String> =
            reply.header("allow").unwrap().split(',').map(|name| name.trim().to_lowercase()).collect();
        let mut described: BTreeSet<String> = item.as_object().unwrap().keys().cloned().collect();
        if described.contains("get") {
            described.insert("head".to_owned());
        }
        assert_eq!(allowed, described, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_parameters_that_are_described_are_known_and_no_others() {
    let document = document();
    for (path, item) in
        document["paths"].as_object().unwrap().iter().filter(|(path, _)| !path.starts_with("/dashboard/"))
    {
        let server = server_of(path);
        for (method, operation) in item.as_object().unwrap() {
            let Some(parameters) = operation["parameters"].as_array() else { continue };
            let line = format!("{} {}?nobody=1", method.to_uppercase(), path.replace("{key}", "k"));
            let refused = server.send(&line, "content-type: application/json", "{}").await;
            assert_eq!(refused.problem().0, "unknown-parameter", "{line}");
            let names = parameters.iter().map(|parameter| match parameter["$ref"].as_str() {
                Some(place) => document.pointer(place.trim_start_matches('#')).unwrap(),
                None => parameter,
            });
            for parameter in names.filter(|parameter| parameter["in"] == "query") {
                let name = parameter["name"].as_str().unwrap();
                assert!(refused.text().contains(name), "{line}: {name} is described and not known");
            }
        }
    }
}

#[test]
fn each_setting_of_a_keyspace_is_described_as_a_parameter_and_as_a_field() {
    let document = document();
    let parameters = document["paths"]["/api/v1/admin/keyspace"]["post"]["parameters"].as_array().unwrap();
    let fields =
        &document["components"]["schemas"]["Topology"]["properties"]["keyspaces"]["items"]["properties"];
    for key in quorate_wire::KeyspaceSetting::ALL.iter().map(|setting| setting.key) {
        assert!(parameters.iter().any(|it| it["name"] == key.replace('_', "-")), "no parameter {key}");
        assert!(fields[key].is_object(), "no field {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_file_is_served() {
    let server = TestServer::new();
    let served = server.send("GET /openapi.json", "", "").await;
    assert_eq!((served.status, serde_json::from_slice::<Value>(&served.body).unwrap()), (200, document()));
}

#[test]
fn every_kind_of_event_is_described_and_nothing_else() {
    let document = document();
    let described: BTreeSet<&str> = document["components"]["schemas"]["Event"]["oneOf"]
        .as_array()
        .unwrap()
        .iter()
        .map(|event| event["properties"]["type"]["const"].as_str().unwrap())
        .collect();
    let of_the_stream = ["hello", "gap", "cut-off"];
    let of_the_node = [
        "started",
        "peer-up",
        "peer-down",
        "hint-backlog",
        "topology",
        "limit-hit",
        "checkpoint-published",
        "checkpoint-failed",
        "reloaded",
        "reload-failed",
        "node-failed",
        "drain-begun",
    ];
    assert_eq!(described, of_the_node.into_iter().chain(of_the_stream).collect());
}
