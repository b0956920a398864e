//! The keys of the cluster's bus.

use super::super::key::{Key, Kind, key};

/// `[bus]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "bus",
        "url",
        Kind::SharedKey(|s| &mut s.bus.url),
        "NATS servers, comma-separated: `nats://HOST:4222` or `tls://HOST:4222`, optionally with \
         `USER:PASSWORD@` or `TOKEN@` before the host.",
    ),
    key(
        "bus",
        "name",
        Kind::Text(|s| &mut s.bus.name),
        "Prefix of the cluster's streams and subjects, so that several clusters can share NATS.",
    ),
    key(
        "bus",
        "monitor_urls",
        Kind::List(|s| &mut s.bus.monitor_urls),
        "The monitoring URL of each NATS server, such as `http://nats1:8222`. A node starts only \
         if they show `sync_interval: always`. Required, unless `assume_sync_always` is set.",
    ),
    key(
        "bus",
        "assume_sync_always",
        Kind::Flag(|s| &mut s.bus.assumes_sync_always),
        "Start without `monitor_urls`. If NATS does not sync every write, a power cut can then \
         lose acknowledged ones.",
    ),
    key(
        "bus",
        "replicas",
        Kind::OptionalCount(1, 5, |s| &mut s.bus.replicas),
        "Copies of each new stream. If unset, 3 if NATS is clustered, else 1.",
    ),
    key(
        "bus",
        "shard_bytes",
        Kind::OptionalCount(1 << 20, 1 << 50, |s| &mut s.bus.shard_bytes),
        "Size of each new stream of the event log; appends beyond it get `storage-full`. If \
         unset, unlimited, or 256 MiB if the NATS account requires a size.",
    ),
    key(
        "bus",
        "storage_bytes",
        Kind::OptionalCount(1 << 20, 1 << 50, |s| &mut s.bus.storage_bytes),
        "The NATS servers' `max_file_store`, which clients cannot read. Used only to warn before \
         it is reached.",
    ),
    key(
        "bus",
        "creds",
        Kind::OptionalPath(|s| &mut s.bus.creds),
        "NATS credentials file.",
    ),
    key(
        "bus",
        "nkey",
        Kind::OptionalPath(|s| &mut s.bus.nkey),
        "File with an NKey seed.",
    ),
    key(
        "bus",
        "tlsca",
        Kind::OptionalPath(|s| &mut s.bus.tlsca),
        "Root certificates for NATS, instead of the system's.",
    ),
    key(
        "bus",
        "tlscert",
        Kind::OptionalPath(|s| &mut s.bus.tlscert),
        "Client certificate for NATS.",
    ),
    key(
        "bus",
        "tlskey",
        Kind::OptionalPath(|s| &mut s.bus.tlskey),
        "Private key of that certificate.",
    ),
];
