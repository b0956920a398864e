//! The Mark extension that creates several documents with one request.
//!
//! A batch is `PUBLISH /` with the number of documents in `batch`. Its body has, for each document,
//! a line `LENGTH PATH` and that many bytes of content. The body of the response has one byte per
//! document: `1` if it was created, and otherwise `0`. A server without the extension rejects the
//! request, because `/` is not a document.

use bytes::{BufMut, Bytes};

use crate::{DocPath, Request, Verb};

/// The metadata key that marks a batch.
pub const KEY: &str = "batch";

/// The most documents in one batch.
pub const BATCH_DOCUMENTS_MAX: usize = 64;

/// Returns the number of documents that `request` declares, if it is a batch.
pub fn declared_len(request: &Request) -> Option<usize> {
    if request.verb != Verb::Publish || request.path != "/" {
        return None;
    }
    let len = request.metadata.get(KEY)?.parse().ok()?;
    (1..=BATCH_DOCUMENTS_MAX).contains(&len).then_some(len)
}

/// Encodes the body of a request.
pub fn encode(documents: &[(DocPath, Bytes)]) -> Bytes {
    let mut body = Vec::new();
    for (path, content) in documents {
        body.put_slice(format!("{} {path}\n", content.len()).as_bytes());
        body.put_slice(content);
    }
    body.into()
}

/// Decodes the body of a request. Returns `None` unless it holds exactly `len` documents.
pub fn decode(mut body: Bytes, len: usize) -> Option<Vec<(DocPath, Bytes)>> {
    let mut documents = Vec::new();
    for _ in 0..len {
        let line = body.split_to(body.iter().position(|byte| *byte == b'\n')? + 1);
        let line = std::str::from_utf8(&line).ok()?.strip_suffix('\n')?;
        let (size, path) = line.split_once(' ')?;
        let size = size.parse().ok().filter(|size| *size <= body.len())?;
        documents.push((DocPath::parse(path).ok()?, body.split_to(size)));
    }
    body.is_empty().then_some(documents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_batch_is_decoded() {
        let documents = [("/a b.md", "1 /c.md\n"), ("/é/d.md", "tea")]
            .map(|(path, content)| (DocPath::parse(path).unwrap(), Bytes::from(content)));
        let body = encode(&documents);
        assert_eq!(body, "8 /a b.md\n1 /c.md\n3 /é/d.md\ntea");
        assert_eq!(decode(body.clone(), 2).unwrap(), documents);
        assert_eq!([1, 3].map(|len| decode(body.clone(), len)), [None, None]);
        assert!((0..body.len()).all(|end| decode(body.slice(..end), 2).is_none()));
        assert_eq!(decode("1 /../a.md\nx".into(), 1), None);
    }
}
