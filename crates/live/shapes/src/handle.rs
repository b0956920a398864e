//! Chooses the handle of a response. No I/O.
//!
//! A client requests several subsets at once, and keeps only the offset of the last response. So an
//! offset can claim that one log has served them all only if no other server has served any. The
//! handle of such a client therefore names its server, and other servers refuse its subsets:
//!
//! ```text
//! server A    gives the handle ID-A, and serves a subset
//! server B    gets a subset request with ID-A, and responds with 409 and the shared handle ID-0
//! the client  repeats the request with ID-0, and sends expired_handle=ID-A from now on
//! server A    no longer relies on its log alone, even if a late response has restored ID-A
//! ```
//!
//! A poll is safe on any server, so it can have any handle of its definition.

use crate::request::Request;

/// The handle that a request continues with.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) current: String,
    /// The one that names this server, if the client can use it.
    own: Option<String>,
}

impl Handle {
    /// `definition` is the shape's ID. `server` is `None` in a cluster, whose handles are shared.
    /// The error is the handle for a 409.
    pub(crate) fn choose(
        request: &Request,
        definition: &str,
        server: Option<&str>,
    ) -> Result<Self, String> {
        let expired = request.expired_handle.as_ref();
        // Browsers remember the last expired handle, and reject it even if its definition returns.
        let all_shared = [0, 1].map(|number| format!("{definition}-{number}"));
        let shared = &all_shared[usize::from(expired == Some(&all_shared[0]))];
        let own = server
            .filter(|_| request.is_changes_only)
            .map(|server| format!("{definition}-{server}"))
            .filter(|own| expired != Some(own));
        let fresh = own.as_ref().unwrap_or(shared);
        let is_subset = request.subset.is_some();
        let current = match &request.handle {
            Some(handle) if handle.starts_with(definition) => {
                let names_other = !all_shared.contains(handle) && own.as_ref() != Some(handle);
                if expired == Some(handle) {
                    shared
                } else if is_subset && names_other {
                    return Err(shared.clone());
                } else {
                    handle
                }
            }
            // After a 409 for a subset, the client would keep its rows. Its next poll gets one.
            Some(handle) if request.is_resumed() && is_subset => handle,
            Some(_) if request.is_resumed() => return Err(fresh.clone()),
            _ => fresh,
        };
        let current = current.clone();
        Ok(Self { current, own })
    }

    /// True if no other server has served a subset to the client.
    pub(crate) fn is_exclusive(&self) -> bool {
        self.own.as_ref() == Some(&self.current)
    }

    /// Names this server again, as after its restart. Call it when the client drops its rows.
    pub(crate) fn renew(&mut self) {
        if let Some(own) = &self.own {
            self.current.clone_from(own);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outcome on the server `a`, for an on-demand client.
    fn choose(handle: &str, expired: &str, is_subset: bool) -> String {
        let offset = if handle.is_empty() { "now" } else { "1_0" };
        let mut pairs = vec![
            ("table", "tasks"),
            ("log", "changes_only"),
            ("offset", offset),
            ("handle", handle),
            ("expired_handle", expired),
        ];
        pairs.extend(is_subset.then_some(("subset__limit", "1")));
        match Handle::choose(&Request::parse(&pairs).unwrap(), "id", Some("a")) {
            Ok(handle) if handle.is_exclusive() => format!("{} exclusive", handle.current),
            Ok(handle) => handle.current,
            Err(handle) => format!("409 {handle}"),
        }
    }

    #[test]
    fn a_handle_is_exclusive_until_a_subset_reaches_another_server() {
        for (handle, expired, is_subset, expected) in [
            ("", "", true, "id-a exclusive"),
            ("id-a", "", true, "id-a exclusive"),
            ("id-b", "", false, "id-b"),
            ("id-b", "", true, "409 id-0"),
            ("id-b", "id-0", true, "409 id-1"),
            ("id-0", "id-b", true, "id-0"),
            ("id-a", "id-a", false, "id-0"),
            ("id-b", "id-b", true, "id-0"),
            ("", "id-a", false, "id-0"),
            ("other-a", "", true, "other-a"),
            ("other-a", "", false, "409 id-a"),
        ] {
            let outcome = choose(handle, expired, is_subset);
            assert_eq!(outcome, expected, "{handle} {expired} {is_subset}");
        }
    }
}
