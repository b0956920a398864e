/** Recognises the writes of GraphQL. */

/** Queries and mutations share a URL, by which `isRead` is likely to decide. */
export const GRAPHQL_MUTATION = /mutation\b\s*\w*\s*[({@]/;
