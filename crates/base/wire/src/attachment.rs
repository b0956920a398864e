//! Attachments: the images and PDFs that are stored beside documents.
//!
//! An attachment is a document whose name ends in one of a fixed list of extensions. Its body is
//! binary and may be larger; its versions, changes and permissions are those of any document.
//!
//! Clients that know only Markdown must not receive one. A Mark request therefore reads or lists
//! attachments only if it has the metadata `attachments: true`.

use crate::limits::{ATTACHMENT_LEN_MAX, BODY_LEN_MAX, RESPONSE_LEN_MAX};
use crate::{Request, Verb};

/// The metadata key with which a request accepts attachments.
pub const KEY: &str = "attachments";

/// The media type of PDFs. Every other attachment is an image.
pub const PDF: &str = "application/pdf";

const MEDIA_TYPES: [(&str, &str); 10] = [
    ("avif", "image/avif"),
    ("bmp", "image/bmp"),
    ("gif", "image/gif"),
    ("ico", "image/x-icon"),
    ("jpeg", "image/jpeg"),
    ("jpg", "image/jpeg"),
    ("pdf", PDF),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("webp", "image/webp"),
];

/// Returns the media type for a name or path, or `None` if it is not that of an attachment.
pub fn media_type(name: &str) -> Option<&'static str> {
    let (_, extension) = name.rsplit_once('.')?;
    let mut types = MEDIA_TYPES.iter();
    let (_, media_type) = types.find(|(known, _)| extension.eq_ignore_ascii_case(known))?;
    Some(media_type)
}

/// Returns true if a name or path has the extension of an attachment, in any case.
pub fn is_attachment(name: &str) -> bool {
    media_type(name).is_some()
}

/// Returns true for the path of an attachment or of one of its versions, such as `/a.png/v2`.
pub fn is_attachment_or_version(path: &str) -> bool {
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    match path.rsplit_once("/v") {
        Some((base, digits)) if is_number(digits) => is_attachment(base),
        _ => is_attachment(path),
    }
}

/// Returns the size limit of the document or attachment with this name or path.
pub fn body_len_max(name: &str) -> usize {
    if is_attachment(name) {
        ATTACHMENT_LEN_MAX
    } else {
        BODY_LEN_MAX
    }
}

impl Request {
    /// Returns true if the client has asked for attachments to be included.
    pub fn accepts_attachments(&self) -> bool {
        self.metadata.get(KEY) == Some("true")
    }

    /// Returns true if the response may contain the body of an attachment.
    pub fn reads_attachment(&self) -> bool {
        self.verb == Verb::Fetch && self.accepts_attachments()
    }

    /// Returns the size limit of this request's body.
    pub fn body_len_max(&self) -> usize {
        match (self.verb, str::from_utf8(&self.path)) {
            (Verb::Publish, Ok(path)) => body_len_max(path),
            _ => BODY_LEN_MAX,
        }
    }

    /// Returns the size limit of the response to this request.
    pub fn response_len_max(&self) -> usize {
        if self.reads_attachment() {
            RESPONSE_LEN_MAX + ATTACHMENT_LEN_MAX
        } else {
            RESPONSE_LEN_MAX
        }
    }
}
