//! The version of the format in which [attachments](wire::attachment) are stored.

use std::io;

use wire::attachment::is_attachment;

use crate::{Fetched, PublisherMetadata, ReadError};

const FORMAT_KEY: &str = "attachment";

/// The body is the file, byte for byte.
const FORMAT: &str = "1";

/// Records the format in the metadata of a new version.
pub(crate) fn set_format(metadata: &mut PublisherMetadata) {
    metadata.insert(FORMAT_KEY.to_owned(), FORMAT.to_owned());
}

/// Rejects an attachment in another format, whose body may not be the file.
pub(crate) fn check_format(fetched: Fetched) -> Result<Fetched, ReadError> {
    match fetched.info.metadata.get(FORMAT_KEY) {
        Some(format) if format != FORMAT && is_attachment(fetched.path.name()) => {
            let message = format!("unknown attachment format {format:?}; upgrade this server");
            Err(ReadError::Storage(io::Error::other(message)))
        }
        _ => Ok(fetched),
    }
}
