//! The index by example, and against a model that knows nothing of trees.

mod examples;
mod model;
mod parts;

use wire::DocPath;

use super::Index;
use crate::{CanRead, ListPage, ListRequest};

/// A page of an index that nobody changes.
fn list_page(
    index: &Index,
    dir: &DocPath,
    request: &ListRequest,
    can_read: CanRead<'_>,
) -> Option<ListPage> {
    super::list(|| index, dir, request, can_read)
}
