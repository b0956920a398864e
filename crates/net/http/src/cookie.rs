//! The cookies of a request.

use hyper::header::{COOKIE, HeaderMap};

/// Every value of the cookie `name`; a browser sends one for each path and domain that set it.
pub fn values<'a>(
    headers: &'a HeaderMap,
    name: &'a str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    pairs(headers).filter_map(move |(own, value)| (own == name).then_some(value))
}

fn pairs(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let fields = headers.get_all(COOKIE).into_iter();
    // Other cookies may hold any bytes.
    let pairs = fields.flat_map(|field| field.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| {
        let (name, value) = str::from_utf8(pair).ok()?.split_once('=')?;
        Some((name.trim(), value.trim()))
    })
}

/// Like [`select`], with the chunks `NAME.0`, `NAME.1`, … into which Auth.js and Supabase split a
/// large cookie.
pub(crate) fn select_with_chunks(headers: &HeaderMap, names: &[String]) -> String {
    let position = |name: &str| names.iter().position(|listed| listed == name);
    let position_of_whole = |chunk: &str| {
        let (name, index) = chunk.rsplit_once('.')?;
        index.parse::<u8>().ok().and_then(|_| position(name))
    };
    let listed = pairs(headers).filter_map(|(name, value)| {
        let position = position(name).or_else(|| position_of_whole(name))?;
        Some((position, format!("{name}={value}")))
    });
    let mut listed = Vec::from_iter(listed);
    listed.sort_by_key(|(position, _)| *position);
    Vec::from_iter(listed.into_iter().map(|(_, pair)| pair)).join("; ")
}

/// The cookies with these `names`, as a `Cookie` header value.
pub(crate) fn select<'a>(
    headers: &'a HeaderMap,
    names: impl IntoIterator<Item = &'a String>,
) -> String {
    let pairs = names
        .into_iter()
        .flat_map(|name| values(headers, name).map(move |value| format!("{name}={value}")));
    pairs.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_found_by_its_whole_name_wherever_it_stands() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, "xsid=1; sid=a=b;sid=; SID=2; flag".parse().unwrap());
        headers.append(COOKIE, "sid=c".parse().unwrap());
        assert_eq!(
            values(&headers, "sid").collect::<Vec<_>>(),
            ["a=b", "", "c"]
        );
        assert_eq!(values(&headers, "flag").next(), None);
    }
}
