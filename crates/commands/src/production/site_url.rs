//! The address that a user types for a site or for one of its pages.

use url::Url;

const ONE_SITE: &str = "expected one URL; further sites go into `serve.origins`";

/// Parses the address of a site or of one of its pages.
pub fn parse_site_url(text: &str) -> Result<Url, &'static str> {
    let text = text.trim();
    let Some((scheme, rest)) = text.split_once("://") else {
        return Err("the URL needs its scheme, as in https://app.example");
    };
    if !["http", "https"].contains(&&*scheme.to_ascii_lowercase()) {
        return Err("the URL must start with https:// or http://");
    }
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if authority.contains('@') {
        return Err("expected a URL without credentials, such as https://app.example");
    }
    let is_separator = |character: char| character.is_whitespace() || ",;".contains(character);
    let before_query = rest.split('?').next().unwrap_or_default();
    let mut later_items = before_query.split(is_separator).skip(1);
    if authority.contains(is_separator) || later_items.any(|item| item.contains("://")) {
        return Err(ONE_SITE);
    }
    if authority.contains('*') {
        return Err("expected one host without `*`, such as https://app.example");
    }
    let url = Url::parse(text).map_err(|error| match error {
        url::ParseError::InvalidPort => "the port must be a number up to 65535",
        _ => "the URL has no valid host name",
    })?;
    // The URL standard allows quotes and braces, which would break the files that name the host.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    match url.domain() {
        Some(name) if !name.bytes().all(is_plain) => Err("the URL has no valid host name"),
        _ => Ok(url),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mistake_is_named() {
        for (text, cause) in [
            ("app.example", "needs its scheme"),
            ("localhost:3000", "needs its scheme"),
            ("wss://app.example", "must start with https://"),
            ("https://ann:secret@app.example", "without credentials"),
            ("https://a.example,b.example", "expected one URL"),
            ("https://a.example,https://b.example", "expected one URL"),
            ("https://a.example/ https://b.example/", "expected one URL"),
            ("https://*.app.example", "without `*`"),
            ("https://app.example:port", "the port"),
            ("https://${DOMAIN}", "no valid host"),
            ("https://app.example\"", "no valid host"),
            ("https://", "no valid host"),
        ] {
            assert!(parse_site_url(text).unwrap_err().contains(cause), "{text}");
        }
    }

    #[test]
    fn any_page_of_a_site_is_accepted() {
        for text in [
            " HTTPS://App.Example ",
            "https://bücher.example/@ann/1,2?next=,https://app.example/*",
            "http://[::1]:3000",
            "http://my_app:8000/",
        ] {
            assert!(parse_site_url(text).is_ok(), "{text}");
        }
    }
}
