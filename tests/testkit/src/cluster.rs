//! Three nodes with three NATS servers, Postgres and MinIO, all on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::{fs, thread};

use tempfile::TempDir;

use crate::minio::{BUCKET, Minio};
use crate::nats::Nats;
use crate::postgres;
use crate::process::ServerProcess;
use crate::tcp::Link;

/// The number of nodes, and of NATS servers.
pub const NODES: usize = 3;

/// A whole cluster in development mode. Dropping it stops everything and removes its data.
#[derive(Debug)]
pub struct Deployment {
    /// The nodes. Each reaches the services through links of its own.
    pub nodes: Vec<ServerProcess>,
    /// The links of each node.
    pub links: Vec<Links>,
    /// The bus.
    pub nats: Nats,
    /// The store of the documents.
    pub minio: Minio,
    /// The database of the live queries.
    pub postgres: postgres::Cluster,
    /// Holds the configuration, and each node's data and log.
    pub directory: TempDir,
}

/// The links between one node and the services.
#[derive(Debug)]
pub struct Links {
    /// To each NATS server.
    pub nats: Vec<Link>,
    /// To MinIO.
    pub bucket: Link,
    /// To Postgres.
    pub database: Link,
}

impl Links {
    /// Every link.
    pub fn all(&self) -> impl Iterator<Item = &Link> {
        self.nats.iter().chain([&self.bucket, &self.database])
    }
}

impl Deployment {
    /// Runs the SQL script `schema`, starts the nodes with `config`, and waits until all are ready.
    pub fn start(binary: &str, schema: &str, config: &str) -> Self {
        Self::start_with(binary, schema, config, |_| Vec::new())
    }

    /// Like [`start`](Self::start), with further `variables` for the node of each index.
    pub fn start_with(
        binary: &str,
        schema: &str,
        config: &str,
        variables: impl Fn(usize) -> Vec<(String, String)>,
    ) -> Self {
        let (nats, minio, postgres) = thread::scope(|scope| {
            let (nats, minio) = (
                scope.spawn(|| Nats::start(NODES)),
                scope.spawn(Minio::start),
            );
            let postgres = postgres::Cluster::start();
            let nats = nats.join().expect("NATS starts");
            (nats, minio.join().expect("MinIO starts"), postgres)
        });
        postgres.sql(schema);
        let directory = tempfile::tempdir().expect("create a directory");
        let path = directory.path().join("tidings.toml").display().to_string();
        fs::write(&path, config).expect("write the configuration");
        let (mut nodes, mut links) = (Vec::new(), Vec::new());
        for index in 0..NODES {
            let own = Links {
                nats: nats.addresses().into_iter().map(Link::to).collect(),
                bucket: Link::to(minio.address()),
                database: Link::to(SocketAddr::from((Ipv4Addr::LOCALHOST, postgres.port()))),
            };
            let url = |link: &Link| format!("nats://{}", link.address());
            let urls = Vec::from_iter(own.nats.iter().map(url));
            let database = format!("postgres://postgres@{}/postgres", own.database.address());
            let mut environment = Minio::environment_at(own.bucket.address());
            environment.extend(variables(index));
            let settings = [
                ("BUS_ASSUME_SYNC_ALWAYS", "true".to_owned()),
                ("BUS_URL", urls.join(",")),
                ("DATABASE_URL", database),
                ("DOCUMENTS_STORE", format!("s3://{BUCKET}/documents")),
                ("HOLDS_PUBLISH_LISTEN", "off".to_owned()),
            ];
            environment.extend(settings.map(|(key, value)| (format!("TIDINGS_{key}"), value)));
            let data = directory.path().join(format!("node-{index}"));
            let flags = ["--dev", "--config", &path];
            let mut node = ServerProcess::new(binary, &data, &flags, &environment);
            node.spawn();
            nodes.push(node);
            links.push(own);
        }
        nodes.iter_mut().for_each(ServerProcess::wait_until_ready);
        Self {
            nodes,
            links,
            nats,
            minio,
            postgres,
            directory,
        }
    }

    /// Silently drops all traffic between a node and both NATS and MinIO.
    pub fn partition(&self, node: usize) {
        self.links[node].nats.iter().for_each(Link::cut);
        self.links[node].bucket.cut();
    }

    /// Ends a partition.
    pub fn heal(&self, node: usize) {
        self.links[node].nats.iter().for_each(Link::restore);
        self.links[node].bucket.restore();
    }
}
