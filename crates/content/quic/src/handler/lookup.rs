//! LOOKUP: documents below a directory by tag and title.

use documents::{Lookup, LookupRequest, Resolved};
use wire::{Metadata, Status};

use super::{Answer, Ask, Handler, bad_request, not_found, read_error, response};

impl Handler {
    pub(super) fn lookup(&self, ask: &Ask) -> Answer {
        let Resolved::Directory(scope) = self.resolve(ask)? else {
            return Err(not_found(&ask.spelled));
        };
        let keys = &ask.request.metadata;
        let lookup = Lookup::parse(LookupRequest {
            query: keys.get("query").unwrap_or_default(),
            filter: keys.get("filter"),
            limit: keys.get("limit"),
            mode: keys.get("match"),
        })
        .map_err(|fault| bad_request(&fault.to_string()))?;
        let page = self
            .service
            .lookup(&ask.caller, &scope, &lookup)
            .map_err(|error| read_error(ask, &error))?;
        let table = page.matches.table(&lookup, &scope);
        let complete = page.complete && table.rows == page.matches.rows.len();
        let mut metadata = Metadata::new();
        metadata.set("complete", complete.to_string());
        metadata.set("matches", table.rows.to_string());
        if keys.get("match").is_some() {
            // Bodies aren't searched; the answer says what was.
            metadata.set("match", "catalog");
        }
        Ok(response(Status::Ok, metadata, table.text))
    }
}
