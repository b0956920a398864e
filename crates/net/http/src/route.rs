//! One row of the table of routes: what it takes, what it answers and who answers.
//!
//! The same row dispatches a request and describes it in the OpenAPI document, so the two can't
//! disagree: a parameter that isn't in the row is refused.

use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;

use hyper::Method;
use hyper::http::request::Parts;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use source::{Code, Fault};

use crate::admission::Admitted;
use crate::answer::Answer;
use crate::call::Call;
use crate::context::Context;

/// What a handler gives back in time.
pub type Answering = Pin<Box<dyn Future<Output = Result<Answer, Fault>> + Send>>;

/// Whether a stream may begin at all, and its place.
pub type Admit = fn(&Context, &Parts, IpAddr) -> Result<Option<Admitted>, Fault>;

/// A row of the table.
pub struct Route<S> {
    /// A GET route also serves HEAD.
    pub method: Method,
    /// Segments, of which `{name}` is any one and `{name*}`, at the end, any rest.
    pub template: &'static str,
    /// The operation's name, also in metrics.
    pub id: &'static str,
    /// One line for the API reference.
    pub summary: &'static str,
    /// More, in CommonMark.
    pub about: &'static str,
    /// The path, query and header parameters.
    pub parameters: &'static [Parameter],
    /// Takes query parameters beyond those of the row.
    pub open_query: bool,
    /// The request body, if there is one.
    pub body: Option<Content>,
    /// The successful responses.
    pub answers: &'static [Reply],
    /// Refusals beyond those that every route has.
    pub errors: &'static [Code],
    /// Asked before it is looked at who calls; for routes that hold a stream.
    pub admit: Option<Admit>,
    /// Serves channels, and so accepts the application's own credentials and, from an allowed
    /// origin, a cookie with any method.
    pub serves_channels: bool,
    /// A health check or a static file, which has no rate limit and looks up no login.
    pub is_probe: bool,
    /// Its handler verifies a signature, so tokens and cookies are ignored. The handler must call
    /// [`Call::check_rate`] or [`Context::admit_stream`].
    pub is_signed: bool,
    /// An EventSource gets a temporary error as an event, because an error status ends its retries.
    pub has_event_errors: bool,
    /// A 401 names the metadata from which an OAuth client learns where to sign in.
    pub offers_sign_in: bool,
    /// Responds to a request.
    pub handler: fn(Call<S>) -> Answering,
}

/// A parameter of a route.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// The name on the wire.
    pub name: &'static str,
    /// Its location in the request.
    pub place: Place,
    /// Its type.
    pub shape: Shape,
    /// True if it must be present.
    pub required: bool,
    /// Its description.
    pub about: &'static str,
}

/// Where a parameter stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// A request header.
    Header,
    /// A path segment.
    Path,
    /// The query string.
    Query,
}

impl Place {
    /// The word of OpenAPI.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Header => "header",
            Self::Path => "path",
            Self::Query => "query",
        }
    }
}

/// What a value may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A boolean.
    Flag,
    /// An integer from, and to if there is an end.
    Integer(u64, Option<u64>),
    /// Texts, by repetition of the parameter.
    List,
    /// A text that fits a regular expression.
    Matching(&'static str),
    /// Any string.
    Text,
}

/// The body of a request or of an answer.
#[derive(Clone, Copy, Debug)]
pub struct Content {
    /// The media type.
    pub kind: &'static str,
    /// Registers the schema and returns a reference to it. `None` for text.
    pub schema: Option<fn(&mut SchemaGenerator) -> Schema>,
}

/// An answer that is no refusal.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// Its description.
    pub about: &'static str,
    /// The possible bodies.
    pub content: &'static [Content],
    /// The names of its headers.
    pub headers: &'static [&'static str],
}

impl Parameter {
    /// A query parameter that may be left out.
    pub const fn query(name: &'static str, shape: Shape, about: &'static str) -> Self {
        Self {
            name,
            place: Place::Query,
            shape,
            required: false,
            about,
        }
    }

    /// A header field that may be left out.
    pub const fn header(name: &'static str, about: &'static str) -> Self {
        Self {
            name,
            place: Place::Header,
            shape: Shape::Text,
            required: false,
            about,
        }
    }

    /// The same with a narrower shape.
    pub const fn shaped(mut self, shape: Shape) -> Self {
        self.shape = shape;
        self
    }

    /// A name of the template.
    pub const fn path(name: &'static str, about: &'static str) -> Self {
        Self {
            name,
            place: Place::Path,
            shape: Shape::Text,
            required: true,
            about,
        }
    }

    /// The same, and it must be there.
    pub const fn required(mut self) -> Self {
        self.required = true;
        self
    }
}

impl Content {
    /// A JSON body with the schema of `T`.
    pub const fn of<T: JsonSchema>() -> Self {
        Self {
            kind: "application/json",
            schema: Some(SchemaGenerator::subschema_for::<T>),
        }
    }

    /// Text of a media type.
    pub const fn text(kind: &'static str) -> Self {
        Self { kind, schema: None }
    }
}

impl<S> Route<S> {
    /// A row's usual values, for the rest of a struct.
    pub const BLANK: Self = Self {
        method: Method::GET,
        template: "",
        id: "",
        summary: "",
        about: "",
        parameters: &[],
        open_query: false,
        body: None,
        answers: &[],
        errors: &[],
        admit: None,
        serves_channels: false,
        is_probe: false,
        is_signed: false,
        has_event_errors: false,
        offers_sign_in: false,
        handler: |_| Box::pin(async { Err(Code::NotFound.into()) }),
    };

    /// What stands at the template's names if `path` fits it. Empty segments count for nothing
    /// before the rest, whose slashes are kept.
    pub fn fit(&self, path: &str) -> Option<Vec<(&'static str, String)>> {
        let mut params = Vec::new();
        let mut rest = path;
        for part in self.template.split('/').filter(|part| !part.is_empty()) {
            rest = rest.trim_start_matches('/');
            if let Some(name) = part.strip_prefix('{').and_then(|it| it.strip_suffix("*}")) {
                params.push((name, format!("/{rest}")));
                return Some(params);
            }
            let (segment, after) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            if let Some(name) = part.strip_prefix('{').and_then(|it| it.strip_suffix('}')) {
                if segment.is_empty() {
                    return None;
                }
                params.push((name, segment.to_owned()));
            } else if segment != part {
                return None;
            }
            rest = after;
        }
        rest.trim_start_matches('/').is_empty().then_some(params)
    }

    /// Like [`fit`](Self::fit), for a path that is not decoded yet, so that `%2F` can be part of a
    /// name. A template that ends in a rest never fits.
    pub(crate) fn fit_encoded(&self, path: &str) -> Option<Vec<(&'static str, String)>> {
        if !path.contains('%') || self.template.ends_with("*}") {
            return None;
        }
        let decode = |(name, value): (_, String)| Some((name, crate::query::decode(&value).ok()?));
        self.fit(path)?.into_iter().map(decode).collect()
    }

    /// A quick test that rules out most routes, for a path without empty segments.
    pub(crate) fn shares_prefix(&self, path: &str) -> bool {
        let literal = self.template.bytes().take_while(|byte| *byte != b'{');
        literal.zip(path.bytes()).all(|(own, given)| own == given)
    }

    /// A quick test for a path that may have a prefix.
    pub(crate) fn may_end(&self, path: &str) -> bool {
        match self.is_signed {
            true => path.contains(self.template.split('{').next().unwrap_or_default()),
            false => path.ends_with(self.template),
        }
    }

    /// True if a query may have `name`.
    pub fn takes(&self, name: &str) -> bool {
        let own = |it: &&Parameter| it.place == Place::Query && it.name == name;
        self.open_query || self.parameters.iter().any(|it| own(&it))
    }
}

impl<S> fmt::Debug for Route<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fit(template: &'static str, path: &str) -> Option<Vec<String>> {
        let route = Route::<()> {
            template,
            ..Route::BLANK
        };
        let params = route.fit(path)?;
        Some(params.into_iter().map(|(_, value)| value).collect())
    }

    #[test]
    fn slashes_that_say_nothing_change_no_route() {
        for path in ["/v1/watch", "/v1/watch/", "//v1//watch"] {
            assert_eq!(fit("/v1/watch", path), Some(vec![]), "{path}");
        }
        for path in ["/v1", "/v1/watch/x", "/v1/watches", "/", "/V1/watch"] {
            assert_eq!(fit("/v1/watch", path), None, "{path}");
        }
    }

    #[test]
    fn a_rest_keeps_its_slashes() {
        let rest = |path| fit("/v1/documents/{path*}", path).map(|mut it| it.remove(0));
        assert_eq!(rest("/v1/documents/notes/"), Some("/notes/".into()));
        assert_eq!(rest("/v1/documents/a.md"), Some("/a.md".into()));
        assert_eq!(rest("/v1/documents"), Some("/".into()));
        assert_eq!(rest("/v1/documents/"), Some("/".into()));
    }

    #[test]
    fn a_name_is_one_segment() {
        let template = "/v1/channels/{name}/presence";
        assert_eq!(
            fit(template, "/v1/channels/room/presence"),
            Some(vec!["room".into()])
        );
        assert_eq!(fit(template, "/v1/channels//presence"), None);
        assert_eq!(fit(template, "/v1/channels/a/b/presence"), None);
    }
}
