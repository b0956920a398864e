//! The requests of relays: `FETCH /.relay` with `relay-version`.

use documents::relay::{PATH, VERSION, VERSION_KEY};
use wire::{Metadata, Status, Verb};

use super::{Answer, Ask, Handler, bad_request, read_error, response};

impl Ask {
    pub(super) fn is_from_relay(&self) -> bool {
        self.request.verb == Verb::Fetch
            && self.path.as_str() == PATH
            && self.request.metadata.get(VERSION_KEY).is_some()
    }
}

impl Handler {
    pub(super) fn serve_relay(&self, ask: &Ask) -> Answer {
        if ask.request.metadata.get(VERSION_KEY) != Some(VERSION) {
            let message = format!("unsupported `{VERSION_KEY}`; this server supports {VERSION}");
            return Err(bad_request(&message));
        }
        let request = serde_json::from_slice(&ask.request.body);
        let request = request.map_err(|_| bad_request("malformed relay request"))?;
        match self
            .service
            .serve_relay(&ask.caller, request, ask.request.accepts_attachments())
        {
            Ok(reply) => Ok(response(Status::Ok, Metadata::new(), reply.encode())),
            Err(error) => Err(read_error(ask, &error)),
        }
    }
}
