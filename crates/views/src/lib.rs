//! Views of documents that follow their changes: a cache, searches and the link graph.
