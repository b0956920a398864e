//! What the filters of a channel make of an item on its way to one session.
//!
//! Source: the GRIP specification, and what django-eventstream relies on. A filter that decides
//! looks at the item and the session; one that changes bytes has escapes of its own, `%%` for a
//! percent sign, and leaves what it doesn't know as it is.

use bytes::Bytes;

use crate::item::Meta;

/// The last ids that a session was told, by channel.
pub(crate) trait LastIds {
    /// The last id of `channel`; nothing if the session doesn't follow it.
    fn last_id(&self, channel: &str) -> Option<&str>;

    /// True if the session follows `channel`.
    fn follows(&self, channel: &str) -> bool;
}

/// True if an item with `meta` is for `session`.
pub(crate) fn lets_pass(
    filters: &[Box<str>],
    meta: &Meta,
    session: &Meta,
    ids: &impl LastIds,
) -> bool {
    let user = session.get("user").filter(|user| !user.is_empty());
    let is_named = |names: &str| {
        let named = |user: &str| names.split(',').any(|name| name.trim() == user);
        user.is_some_and(|user| named(user))
    };
    filters.iter().all(|filter| match &**filter {
        "require-sub" => meta
            .get("require_sub")
            .is_none_or(|channel| channel.is_empty() || ids.follows(channel)),
        "skip-self" => user.is_none() || meta.get("sender") != user,
        "skip-users" => !meta.get("skip_users").is_some_and(|names| is_named(names)),
        _ => true,
    })
}

/// `content` as `session` is told it. `own_id` stands for the position where the session has no
/// format for it.
pub(crate) fn render(
    content: &Bytes,
    filters: &[Box<str>],
    session: &Meta,
    own_id: Option<&str>,
    ids: &impl LastIds,
) -> Bytes {
    let has = |name: &str| filters.iter().any(|filter| &**filter == name);
    let (builds_id, substitutes) = (has("build-id"), has("var-subst"));
    if !(builds_id || substitutes) || !content.contains(&b'%') {
        return content.clone();
    }
    let id = || match session.get("id_format") {
        Some(format) => {
            let last_id = |channel: &str| Some(ids.last_id(channel).unwrap_or_default());
            expand(format.as_bytes(), None, last_id)
        }
        None => own_id.unwrap_or_default().as_bytes().to_vec(),
    };
    let id = builds_id.then(id).map(|mut id| {
        // An id is one line, whatever its publisher put in.
        id.retain(|byte| !byte.is_ascii_control());
        id
    });
    let value = |name: &str| {
        let value = session.get(name).filter(|_| substitutes);
        value.map(|value| &**value)
    };
    expand(content, id.as_deref(), value).into()
}

/// `text` with `%%` as a percent sign, `%I` as `id`, and `%(name)s` as the value of that name.
fn expand<'a>(text: &[u8], id: Option<&[u8]>, value: impl Fn(&str) -> Option<&'a str>) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + id.map_or(0, <[u8]>::len));
    let mut rest = text;
    while let Some(place) = rest.iter().position(|byte| *byte == b'%') {
        out.extend_from_slice(&rest[..place]);
        rest = &rest[place..];
        let taken = match (rest.get(1), id) {
            (Some(b'%'), _) => {
                out.push(b'%');
                2
            }
            (Some(b'I'), Some(id)) => {
                out.extend_from_slice(id);
                2
            }
            (Some(b'('), _) if let Some((name, len)) = name(rest) => match value(name) {
                Some(value) => {
                    out.extend_from_slice(value.as_bytes());
                    len
                }
                None => 0,
            },
            _ => 0,
        };
        if taken == 0 {
            out.push(b'%');
        }
        rest = &rest[taken.max(1)..];
    }
    out.extend_from_slice(rest);
    out
}

/// The name in a `%(name)s` at the beginning of `text`, and the length of all of it.
fn name(text: &[u8]) -> Option<(&str, usize)> {
    let end = text.windows(2).position(|pair| pair == b")s")?;
    Some((str::from_utf8(text.get(2..end)?).ok()?, end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Ids;

    impl LastIds for Ids {
        fn last_id(&self, channel: &str) -> Option<&str> {
            (channel == "events-room%201").then_some("7")
        }

        fn follows(&self, channel: &str) -> bool {
            channel == "events-room%201"
        }
    }

    fn meta(pairs: &[(&str, &str)]) -> Meta {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| ((*name).into(), (*value).into()))
            .collect()
    }

    #[test]
    fn an_item_is_kept_from_its_sender_from_those_named_and_from_those_not_subscribed() {
        let session = meta(&[("user", "42")]);
        let passes = |filter: &str, name: &str, value: &str| {
            lets_pass(&[filter.into()], &meta(&[(name, value)]), &session, &Ids)
        };
        assert!(!passes("skip-self", "sender", "42"));
        assert!(passes("skip-self", "sender", "4"));
        assert!(!passes("skip-users", "skip_users", "7,42"));
        assert!(passes("skip-users", "skip_users", "7,421"));
        assert!(passes("require-sub", "require_sub", "events-room%201"));
        assert!(!passes("require-sub", "require_sub", "events-other"));
        assert!(passes("require-sub", "other", "events-other"));
        let nobody = Meta::new();
        let sent = meta(&[("sender", "42")]);
        assert!(lets_pass(&["skip-self".into()], &sent, &nobody, &Ids));
    }

    #[test]
    fn an_id_is_built_from_the_last_ids_in_the_words_of_the_session() {
        let session = meta(&[
            ("id_format", "room%%201:%(events-room%201)s"),
            ("user", "a%I"),
        ]);
        let told = |filters: &[&str], text: &'static str| {
            let filters: Vec<_> = filters.iter().map(|filter| (*filter).into()).collect();
            let bytes = render(&text.into(), &filters, &session, Some("7"), &Ids);
            String::from_utf8(bytes.to_vec()).unwrap()
        };
        let event = "id: %I\ndata: 100%% %(user)s %x %(\n\n";
        let built = "id: room%201:7\ndata: 100% %(user)s %x %(\n\n";
        assert_eq!(told(&["build-id"], event), built);
        let both = "id: room%201:7\ndata: 100% a%I %x %(\n\n";
        assert_eq!(told(&["build-id", "var-subst"], event), both);
        assert_eq!(told(&[], event), event);
        let no_format = render(
            &"%I".into(),
            &["build-id".into()],
            &Meta::new(),
            Some("7\n"),
            &Ids,
        );
        assert_eq!(&no_format[..], b"7");
    }
}
