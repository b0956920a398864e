//! The description of the API, made from the table of routes, and a page to read it.
//!
//! What is served can't differ from what is described: both come from the same rows. The page is
//! plain HTML without a script, so that it reads anywhere and needs nothing from elsewhere.

mod declared;
mod outline;
mod page;
mod samples;

use std::sync::OnceLock;

use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, HeaderValue};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use schemars::transform::{ReplaceBoolSchemas, RestrictFormats};
use serde_json::{Map, Value, json};
use source::{Code, ErrorBody};
use tidings_http::answer::{self, Answer, JSON};
use tidings_http::route::{Content, Parameter, Place, Reply, Shape};

use crate::app::{Call, Route};
use crate::{navigation, schema};

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/v1/openapi.json",
        id: "describe",
        summary: "Get the OpenAPI document",
        about: "Describes this API in OpenAPI 3.1 format, with an operation for each query and \
                mutation that the caller may use.",
        answers: &[Reply {
            status: 200,
            about: "The OpenAPI document.",
            content: &[Content::of::<schema::Anything>()],
            headers: &[],
        }],
        handler: |call| Box::pin(async move { Ok(described(&call)) }),
        ..Route::BLANK
    },
    Route {
        template: "/v1/docs",
        id: "readDescription",
        summary: "View the API reference",
        about: "",
        answers: &[Reply {
            status: 200,
            about: "An HTML page.",
            content: &[Content::text("text/html")],
            headers: &[],
        }],
        handler: |call| Box::pin(async move { Ok(page(&call)) }),
        ..Route::BLANK
    },
];

/// Refusals that any request may get.
pub(crate) const COMMON_ERRORS: &[Code] = &[
    Code::BadHost,
    Code::BadParameter,
    Code::BadPath,
    Code::BadRequest,
    Code::Busy,
    Code::Draining,
    Code::Encoded,
    Code::ForeignHost,
    Code::ForeignOrigin,
    Code::ForwardedRequest,
    Code::HeadTooLarge,
    Code::Internal,
    Code::KeysUnavailable,
    Code::LoginUnavailable,
    Code::RateLimited,
    Code::Unauthorized,
    Code::UnknownParameter,
    Code::UriTooLong,
    Code::UserChanged,
];

/// Omits the routes that declare no responses, which another specification describes.
fn documented(call: &Call) -> Vec<&'static Route> {
    let routes = call.app.routes.iter().copied();
    routes.filter(|route| !route.answers.is_empty()).collect()
}

fn described(call: &Call) -> Answer {
    static COMMON: OnceLock<Value> = OnceLock::new();
    let mut api = COMMON.get_or_init(|| document(&documented(call))).clone();
    let url = call.proxied_base_url().unwrap_or_else(|| "/".to_owned());
    api["servers"] = json!([{ "url": url }]);
    declared::add_operations(&mut api, call);
    let mut response = answer::typed(StatusCode::OK, JSON, api.to_string());
    // The operations depend on the caller.
    let private = HeaderValue::from_static("private, no-cache, no-transform");
    response.headers_mut().insert(CACHE_CONTROL, private);
    response.into()
}

fn page(call: &Call) -> Answer {
    static TEXT: OnceLock<String> = OnceLock::new();
    let html = TEXT.get_or_init(|| page::render(&documented(call)));
    navigation::page(call, "/v1/docs", "HTTP API", html)
}

/// The description without `servers`, which depends on the request.
fn document(routes: &[&Route]) -> Value {
    // Client generators tend to reject `true` as a schema, and formats such as `uint64`.
    let mut formats = RestrictFormats::default();
    formats.allowed_formats.insert("date-time".into());
    let mut generator = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(ReplaceBoolSchemas::default())
        .with_transform(formats)
        .into_generator();
    // OpenAPI 3.1 cannot describe the items of a stream, so no route refers to this schema.
    generator.subschema_for::<schema::Change>();
    let mut paths: Map<String, Value> = Map::new();
    for route in routes {
        let path = paths
            .entry(described_path(route.template))
            .or_insert_with(|| json!({}));
        path[route.method.as_str().to_ascii_lowercase()] = operation(route, &mut generator);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tidings",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Ordered, resumable streams of document changes and channel events.",
            "license": { "name": "Apache-2.0 OR MIT", "identifier": "Apache-2.0 OR MIT" },
        },
        "security": [{}, { "token": [] }],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

/// A template as OpenAPI writes it: it has no sign for a rest.
pub(super) fn described_path(template: &str) -> String {
    template.replace("*}", "}")
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let mut parameters: Vec<Value> = route.parameters.iter().map(parameter).collect();
    if route.open_query {
        parameters.push(open_query());
    }
    let mut operation = json!({
        "operationId": route.id,
        "summary": route.summary,
        "description": route.about,
        "parameters": parameters,
        "responses": responses(route, generator),
    });
    if route.open_query {
        operation["x-open-query"] = true.into();
    }
    if let Some(body) = &route.body {
        operation["requestBody"] = json!({ "content": content(&[*body], generator) });
    }
    operation
}

/// Parameters whose names are the application's: a client that is made from the description takes
/// an object for them.
fn open_query() -> Value {
    json!({
        "name": "params",
        "in": "query",
        "description": "Application-defined parameters, such as `id=42`.",
        "required": false,
        "style": "form",
        "explode": true,
        "schema": { "type": "object" },
    })
}

fn parameter(parameter: &Parameter) -> Value {
    let schema = match parameter.shape {
        Shape::Flag => json!({ "type": "boolean" }),
        Shape::Integer(least, None) => json!({ "type": "integer", "minimum": least }),
        Shape::Integer(least, Some(most)) => {
            json!({ "type": "integer", "minimum": least, "maximum": most })
        }
        Shape::List => json!({ "type": "array", "items": { "type": "string" } }),
        Shape::Matching(pattern) => json!({ "type": "string", "pattern": pattern }),
        Shape::Text => json!({ "type": "string" }),
    };
    let mut described = json!({
        "name": parameter.name,
        "in": parameter.place.as_str(),
        "description": parameter.about,
        "required": parameter.required,
        "schema": schema,
    });
    if parameter.place == Place::Query && parameter.shape == Shape::Flag {
        described["allowEmptyValue"] = true.into();
    }
    described
}

fn responses(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let mut responses = Map::new();
    for reply in route.answers {
        let described = responses
            .entry(reply.status.to_string())
            .or_insert_with(|| json!({ "description": reply.about }));
        if !reply.content.is_empty() {
            described["content"] = content(reply.content, generator);
        }
        for name in reply.headers {
            described["headers"][name] = json!({ "schema": { "type": "string" } });
        }
    }
    for (status, codes) in errors(route) {
        let names: Vec<&str> = codes.iter().map(|code| code.as_str()).collect();
        responses.entry(status.to_string()).or_insert_with(|| {
            json!({
                "description": names.join(", "),
                "content": content(&[Content::of::<ErrorBody<'_>>()], generator),
            })
        });
    }
    Value::Object(responses)
}

/// The refusals of a route by their status.
pub(super) fn errors(route: &Route) -> std::collections::BTreeMap<u16, Vec<Code>> {
    let mut errors = std::collections::BTreeMap::<u16, Vec<Code>>::new();
    for code in COMMON_ERRORS.iter().chain(route.errors) {
        let codes = errors.entry(code.status().as_u16()).or_default();
        if !codes.contains(code) {
            codes.push(*code);
        }
    }
    errors
}

fn content(contents: &[Content], generator: &mut SchemaGenerator) -> Value {
    let mut described = Map::new();
    for content in contents {
        let schema = match content.schema {
            Some(schema) => json!({ "schema": schema(generator) }),
            // Its media type says all there is to say: any text is one.
            None => json!({}),
        };
        described.insert(content.kind.to_owned(), schema);
    }
    Value::Object(described)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::routes;

    /// Every `$ref` below `value`.
    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(fields) => {
                if let Some(Value::String(name)) = fields.get("$ref") {
                    found.insert(name.clone());
                }
                fields.values().for_each(|it| references(it, found));
            }
            Value::Array(items) => items.iter().for_each(|it| references(it, found)),
            _ => {}
        }
    }

    #[test]
    fn every_reference_leads_to_a_schema() {
        let document = document(&routes::all());
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        assert!(!found.is_empty());
        for reference in found {
            let pointer = reference.trim_start_matches('#');
            assert!(document.pointer(pointer).is_some(), "{reference}");
        }
    }

    #[test]
    fn component_names_are_stable() {
        let document = document(&routes::all());
        let schemas = document["components"]["schemas"].as_object().unwrap();
        assert_eq!(
            schemas.keys().cloned().collect::<Vec<_>>().join(" "),
            "Affected AggregatePage Anything Appended AppendedAtomically AppendedBatch \
             AtomicAppend Change ChannelBatch ChannelHistory ColumnInfo Compacted Cursor \
             DatabasePosition Declaration Deletion Disconnect DocumentLinks Error Event \
             EventBatch FiniteStreamOptions GateRequest Hash History HoldEvent HoldEvents \
             HoldPublished KeyedRow ListPage Listed Listing LiveColumn LiveConnection LiveRequest \
             LiveResponse LogEntry LogPage LogStats Matches MovedDocument Mutated NewBatch \
             NewEvent NewRecording Omitted ParamInfo Parameters Published PublishedBatch \
             PusherEvent Queries QueryInfo Reading RecordOrigin RecordedConnection \
             RecordedStatement RecordingRequest Reported Roster SearchResults ShardStats Snapshot \
             StartedRecording StoredEvent StringOrInteger Subset TopicPage TopicRecords \
             WebTransport WhoAmI Written"
        );
    }

    #[test]
    fn every_operation_has_a_name_of_its_own_and_names_its_path_parameters() {
        let mut names = BTreeSet::new();
        for route in routes::all() {
            assert!(names.insert(route.id), "{} stands there twice", route.id);
            assert!(!route.summary.is_empty(), "{}", route.id);
            assert!(!route.answers.is_empty(), "{}", route.id);
            let named = route.template.split('/').filter_map(|part| {
                let part = part.strip_prefix('{')?.strip_suffix('}')?;
                Some(part.trim_end_matches('*'))
            });
            let own = route.parameters.iter().filter(|it| it.place == Place::Path);
            let own: BTreeSet<_> = own.map(|it| it.name).collect();
            assert_eq!(named.collect::<BTreeSet<_>>(), own, "{}", route.id);
        }
    }

    #[test]
    fn a_made_client_can_send_params_of_any_name() {
        let document = document(&routes::all());
        let publish = &document["paths"]["/v1/channels/{name}"]["post"];
        let parameters = publish["parameters"].as_array().unwrap();
        let open = parameters
            .iter()
            .find(|it| it["schema"]["type"] == "object");
        let open = open.expect("`?id=42` can be written");
        assert_eq!(
            (&open["style"], &open["explode"]),
            (&json!("form"), &json!(true))
        );
    }

    #[test]
    fn the_page_tells_every_route_and_escapes_what_it_quotes() {
        let page = page::render(&routes::all());
        for route in routes::all() {
            assert!(page.contains(route.summary), "{}", route.id);
        }
        assert!(!page.contains("<script"), "the page needs no script");
        assert!(!page.contains("http://") && !page.contains("https://"));
    }
}
