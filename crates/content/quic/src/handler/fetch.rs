//! FETCH: a document, one of its versions, a content by its hash, or a directory.

use documents::{Fetched, ReadError, Resolved, ServiceError, Which};
use wire::attachment::is_attachment;
use wire::{DocPath, Metadata, Response, Status};

use super::condition::copy_is_current;
use super::{Answer, Ask, Handler, internal_error, not_found, read_error, response};

/// Says that the server is there; it shadows a document of that name.
pub(super) const HEALTH_PATH: &str = "/health";
const HEALTH_BODY: &str = "# Health Check\n\nServer is healthy.\n";

/// The document that stands for its directory.
const INDEX_NAME: &str = "index.md";

impl Handler {
    pub(super) fn fetch(&self, ask: &Ask) -> Answer {
        if ask.path.as_str() == HEALTH_PATH {
            let mut response = self.health();
            if ask.request.metadata.get("details") == Some("true") {
                response
                    .metadata
                    .set("time", jiff::Timestamp::now().to_string());
                if let Some(url) = self.http_url.get() {
                    response.metadata.set("http", url);
                }
            }
            return Ok(response);
        }
        let resolved = self.resolve(ask)?;
        let (path, which) = match &resolved {
            Resolved::ContentAddress(_) | Resolved::Document(_) => (&ask.path, Which::Current),
            Resolved::Directory(dir) => return self.fetch_directory(ask, dir),
            Resolved::Version(path, Some(number)) => (path, Which::Version(*number)),
            Resolved::Nothing(_) | Resolved::Version(..) => return Err(not_found(&ask.spelled)),
        };
        if is_attachment(path.name()) && !ask.request.accepts_attachments() {
            return Err(not_found(&ask.spelled));
        }
        match (self.service.fetch(&ask.caller, path, which), resolved) {
            (Ok(fetched), _) => Ok(self.document(ask, fetched, which)),
            (Err(ServiceError::Read(ReadError::NotFound)), Resolved::ContentAddress(hash)) => {
                self.refuse_invalid_token(ask)?;
                let message = format!("content not found for hash {hash}");
                Err(Response::error(Status::NotFound, &message))
            }
            (Err(error), _) => Err(read_error(ask, &error)),
        }
    }

    fn health(&self) -> Response {
        match self.service.health().poisoned {
            None => response(Status::Ok, Metadata::new(), HEALTH_BODY),
            Some(_) => Response::error(Status::ServerError, "writes are refused until a restart"),
        }
    }

    /// The directory's `index.md` if there is one that may be seen, else its listing.
    fn fetch_directory(&self, ask: &Ask, dir: &DocPath) -> Answer {
        let index = dir.child(INDEX_NAME).map_err(|_| internal_error())?;
        match self.service.fetch(&ask.caller, &index, Which::Current) {
            Ok(fetched) => Ok(self.document(ask, fetched, Which::Current)),
            Err(ServiceError::Read(ReadError::Storage(_))) => Err(internal_error()),
            Err(ServiceError::Read(ReadError::Unavailable(error))) => {
                Err(super::unavailable(&error))
            }
            Err(_) => {
                self.refuse_invalid_token(ask)?;
                self.directory_text(ask, dir)
            }
        }
    }

    fn document(&self, ask: &Ask, fetched: Fetched, which: Which) -> Response {
        let etag = fetched.info.file_hash.hex();
        let since_min = || Some(self.since_min(ask, &fetched));
        if copy_is_current(&ask.request.metadata, &etag, since_min) {
            return response(Status::NotModified, Metadata::new(), "");
        }
        document(fetched, etag, which)
    }

    /// The earliest `if-modified-since`, in Unix seconds, that proves that the client has this
    /// version. The date of the previous version proves nothing, even if the two are equal.
    fn since_min(&self, ask: &Ask, fetched: &Fetched) -> i64 {
        let modified = fetched.info.modified.as_second();
        if fetched.info.version <= 1 {
            return modified;
        }
        let previous = Which::Version(fetched.info.version - 1);
        let previous = self.service.fetch(&ask.caller, &fetched.path, previous);
        // A version that retention has deleted may have had the same date.
        let previous = previous.map_or(modified, |it| it.info.modified.as_second());
        modified.max(previous + 1)
    }
}

fn document(fetched: Fetched, etag: String, which: Which) -> Response {
    let info = &fetched.info;
    let publisher = info.metadata.iter();
    let mut metadata: Metadata = publisher.map(|(key, value)| (&**key, &**value)).collect();
    metadata
        .set("content-hash", info.content_hash.to_string())
        .set("etag", etag)
        .set("modified", time(info.modified))
        .set("version", info.version.to_string());
    if matches!(which, Which::Version(_)) {
        metadata.set("current-version", fetched.current.to_string());
    }
    response(Status::Ok, metadata, fetched.body)
}

/// A time as the wire writes it: UTC, whole seconds.
pub(super) fn time(at: jiff::Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
