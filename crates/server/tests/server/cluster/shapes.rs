//! Shapes on several nodes, without sticky sessions.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;
use testkit::postgres::Cluster as Postgres;
use testkit::process::ServerProcess;

use super::Cluster;

/// Reads from `position`, advances it, and returns the operations and `must-refetch` messages.
fn read(node: &ServerProcess, shape: &str, position: &mut String) -> Vec<String> {
    let (mut stream, mut response) = (TcpStream::connect(node.http()).unwrap(), String::new());
    let request = format!("GET /v1/shape?table=notes&{shape}&{position} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(" 200 "), "{response}");
    let header = |name: &str| head.lines().find_map(|it| it.strip_prefix(name)).unwrap();
    let (handle, offset) = (header("electric-handle: "), header("electric-offset: "));
    *position = format!("handle={handle}&offset={offset}");
    let body: Value = serde_json::from_str(body).unwrap();
    let messages = body.get("data").unwrap_or(&body).as_array().unwrap();
    let kinds = messages.iter().map(|it| &it["headers"]);
    let kinds = kinds.filter_map(|it| it["operation"].as_str().or_else(|| it["control"].as_str()));
    let is_shown = |it: &&str| !["snapshot-end", "up-to-date"].contains(it);
    kinds.filter(is_shown).map(String::from).collect()
}

#[test]
fn nodes_resume_each_others_offsets() {
    testkit::needs!("nats", "postgres");
    let postgres = Postgres::start();
    postgres.sql("create table notes (id int primary key, body text)");
    let cluster = Cluster::new(&format!(
        "holds.publish_listen = 'off'\nentities.notes.shape = 'true'\ndatabase.url = {:?}",
        postgres.url()
    ));
    let nodes = [cluster.node("a"), cluster.node("b")];

    // The second is re-executed, so each node reads it at positions of its own.
    for (shape, first) in [("where=id%3C10", 0), ("where=length(body)=2", 10)] {
        let mut position = "offset=-1".to_owned();
        for node in &nodes {
            assert!(read(node, shape, &mut position).is_empty());
        }
        for (id, node) in (first..first + 4).zip(nodes.iter().cycle()) {
            postgres.sql(&format!("insert into notes values ({id}, '{id}')"));
            // Otherwise the other node may skip this state, and then must refetch.
            for node in &nodes {
                read(node, shape, &mut "offset=now".to_owned());
            }
            assert_eq!(read(node, shape, &mut position), ["insert"]);
        }
    }

    let (shape, mut position) = ("log=changes_only", "offset=now".to_owned());
    let subset = format!("{shape}&subset__where=id=1");
    assert_eq!(read(&nodes[0], &subset, &mut position), ["insert"]);
    assert_eq!(read(&nodes[1], shape, &mut position), ["must-refetch"]);
    assert_eq!(read(&nodes[0], &subset, &mut position), ["insert"]);
    postgres.sql("delete from notes where id = 1");
    assert_eq!(read(&nodes[1], shape, &mut position), ["delete"]);
}
