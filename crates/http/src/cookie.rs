//! The cookies of a request.

use hyper::header::{COOKIE, HeaderMap};

/// Every value of the cookie `name`; a browser sends one for each path and domain that set it.
pub fn values<'a>(
    headers: &'a HeaderMap,
    name: &'a str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let fields = headers.get_all(COOKIE).into_iter();
    let texts = fields.filter_map(|field| field.to_str().ok());
    let pairs = texts.flat_map(|text| text.split(';'));
    pairs.filter_map(move |pair| {
        let (own, value) = pair.trim().split_once('=')?;
        (own == name).then_some(value)
    })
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
