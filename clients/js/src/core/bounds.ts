/** Limits on counts and sizes. Without imports in this module, bundlers inline the values. */

// Scopes.

/** A scope longer than this is refused here, since the server would end the connection for it. */
export const SCOPE_LENGTH_MAX = 4_096;
/** Parameters of one channel; the server refuses more. */
export const PARAMS_MAX = 16;

// Published events.

/** Events without an answer; one more is refused. */
export const PUBLISHES_MAX = 1_000;
/** The server ends a connection for a longer frame. */
export const FRAME_BYTES_MAX = 256 * 1024;

// Subscriptions.

/** Subscribes without an answer yet; the server's budget is a burst of 256 frames. */
export const SUBSCRIBES_MAX = 128;
/** Notices held while a catch-up read runs. */
export const HELD_MAX = 1_000;
/** Notices waiting for one consumer. */
export const QUEUE_LENGTH_MAX = 1_024;

// Choosing a transport.

/** Sockets that fail in a row before a stream is tried: one may fail as the server restarts. */
export const SOCKET_TRIES = 2;
/**
 * The same where sockets have worked: a server that comes back refuses many at first, and they must
 * not all turn to streams for that. It is about half a minute.
 */
export const PROVEN_SOCKET_TRIES = 8;

/** Connections in a row that can fail while a query awaits its snapshot. Then the query fails. */
export const SNAPSHOT_TRIES = 5;

// SSE streams that channels share.

/** Above this, channel streams are merged. Two connections remain for publishing and reads. */
export const STREAMS_MAX = 4;
/** The server's limit per stream. */
export const SCOPES_MAX = 64;
/** With `meta`, this keeps the request line within the 8 KB that proxies usually allow. */
export const SCOPES_LENGTH_MAX = 4_000;
