//! Live searches, graphs and cached reads.

use client::live::GraphLimits;
use client::{LookupQuery, Which};
use serde_json::{Value, json};
use testkit::tcp::Link;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use wire::DocumentScope;

use super::{Server, bounded, http_client, path};

/// A command that has printed its first result and is watching.
struct Watching {
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl Watching {
    async fn start(server: &Server, url: &str, line: &str) -> Self {
        let mut child = server.command(url, line).spawn().unwrap();
        let mut stderr = BufReader::new(child.stderr.as_mut().unwrap()).lines();
        while !bounded(stderr.next_line())
            .await
            .unwrap()
            .unwrap()
            .contains("watching")
        {}
        Self {
            lines: BufReader::new(child.stdout.take().unwrap()).lines(),
            _child: child,
        }
    }

    async fn next(&mut self) -> String {
        bounded(self.lines.next_line()).await.unwrap().unwrap()
    }

    /// `expected` has spaces for tabs.
    async fn expect(&mut self, expected: &[&str]) {
        for line in expected {
            assert_eq!(self.next().await.replace('\t', " ").trim_end(), *line);
        }
    }

    async fn expect_json(&mut self, expected: Value) {
        assert_eq!(self.next().await.parse::<Value>().unwrap(), expected);
    }
}

#[tokio::test]
async fn a_watched_search_prints_its_row_changes() {
    let server = Server::start(&[]);
    let [mark, http] = server.urls();
    let line = "lookup tea --in /notes --watch";
    let mut text = Watching::start(&server, &mark, line).await;
    server.publish("/notes/a.md", "# Green tea").await;
    text.expect(&["added 0 /notes/a.md 0.50 Green tea"]).await;

    let mut json = Watching::start(&server, &http, &format!("{line} --json")).await;
    let mut row = json!({
        "op": "added", "index": 0, "name": "/notes/a.md", "importance": "0.50",
        "title": "Green tea", "tags": [],
    });
    json.expect_json(row.clone()).await;

    server.publish("/notes/b.md", "# Coffee").await;
    server.publish("/other.md", "# Tea").await;
    server.publish("/notes/a.md", "# Black tea").await;
    text.expect(&["changed 0 /notes/a.md 0.50 Black tea"]).await;
    (row["op"], row["title"]) = ("changed".into(), "Black tea".into());
    json.expect_json(row.clone()).await;

    server.client.archive(&path("/notes/a.md")).await.unwrap();
    text.expect(&["removed  /notes/a.md 0.50 Black tea"]).await;
    row["op"] = "removed".into();
    row.as_object_mut().unwrap().remove("index");
    json.expect_json(row).await;
}

#[tokio::test]
async fn a_graph_follows_links_in_both_directions() {
    let server = Server::start(&[]);
    server.publish("/n/a.md", "[[Pot]] [b](b%20c.md)").await;
    server.publish("/n/b c.md", "[far](../far.md)").await;
    server.publish("/far.md", "No links.").await;
    let near = "node\t/n/a.md\t0\nnode\t/n/b c.md\t1\nedge\t/n/a.md\t/n/b c.md\n";
    for url in server.urls() {
        let run = async |line| server.run(&url, line, "").await;
        assert_eq!(run("graph /n/a.md").await.ok(), near);
        assert_eq!(run("graph /n/a.md --depth 2 --in /n").await.ok(), near);
        assert!(
            run("graph /far.md --depth 2")
                .await
                .ok()
                .contains("node\t/n/a.md\t2\n")
        );
        run("graph /missing.md").await.fails(1, "not found");
        run("graph /n/").await.fails(2, "not a document name");
        run("graph /far.md --in /n").await.fails(2, "not below");
    }

    let [mark, http] = server.urls();
    let mut text = Watching::start(&server, &mark, "graph /n/a.md --watch").await;
    let mut json = Watching::start(&server, &http, "graph /pot.md --watch --json").await;
    for line in near.lines() {
        assert_eq!(text.next().await, format!("added\t{line}"));
    }
    server.publish("/.hidden.md", "[[a]]").await;
    server.publish("/pot.md", "A pot.").await;
    text.expect(&["added node /pot.md 1", "added edge /n/a.md /pot.md"])
        .await;
    for (name, depth) in [("/pot.md", 0), ("/n/a.md", 1)] {
        let node = json!({ "op": "added", "kind": "node", "name": name, "depth": depth });
        json.expect_json(node).await;
    }
    let edge = |op| json!({ "op": op, "kind": "edge", "from": "/n/a.md", "to": "/pot.md" });
    json.expect_json(edge("added")).await;

    server.publish("/n/pot.md", "A nearer pot.").await;
    json.expect_json(edge("removed")).await;
    text.expect(&["removed edge /n/a.md /pot.md", "removed node /pot.md"])
        .await;
    text.expect(&["added node /n/pot.md 1", "added edge /n/a.md /n/pot.md"])
        .await;
}

#[tokio::test]
async fn views_recover_from_a_gap() {
    let server = Server::start(&[("TIDINGS_DOCUMENTS_RING_LEN".to_owned(), "16".to_owned())]);
    server.publish("/a.md", "# Tea").await;
    server.publish("/old.md", "# Old tea\n[[a]]").await;
    let link = Link::to(server.process.http());
    let (client, root, a) = (http_client(link.address()), path("/"), path("/a.md"));
    let query = LookupQuery {
        text: "tea".to_owned(),
        ..LookupQuery::default()
    };
    let scope = DocumentScope {
        path: root.clone(),
        subtree: true,
    };
    let mut lookup = client.live_lookup(&root, &query).await.unwrap();
    let mut graph = client
        .live_graph(&root, &a, GraphLimits::default())
        .await
        .unwrap();
    let cache = client.live_cache(&scope, 1 << 20).await.unwrap();
    let body = async || cache.fetch(&a, Which::Current).await.unwrap().body;
    let until_body_is = async |expected: &str| {
        while body().await != expected {
            tokio::task::yield_now().await;
        }
    };
    assert_eq!(lookup.next().await.unwrap().len(), 2);
    assert_eq!(graph.next().await.unwrap().added_nodes.len(), 2);
    assert_eq!(body().await, "# Tea");

    link.cut();
    server.publish("/a.md", "# Coffee").await;
    server.publish("/new.md", "# New tea\n[[a]]").await;
    server.client.archive(&path("/old.md")).await.unwrap();
    for version in 0..20 {
        server.publish("/filler.md", &version.to_string()).await;
    }
    assert_eq!(body().await, "# Tea", "served from memory");
    link.restore();

    bounded(lookup.next()).await.unwrap();
    assert_eq!(
        Vec::from_iter(lookup.rows().iter().map(|it| &it.path)),
        ["/new.md"]
    );
    let diff = bounded(graph.next()).await.unwrap();
    assert_eq!(diff.added_nodes, [(path("/new.md"), 1)]);
    assert_eq!(diff.removed_nodes, [path("/old.md")]);
    // Shorter than the age at which an entry expires anyway.
    let timeout = std::time::Duration::from_secs(40);
    tokio::time::timeout(timeout, until_body_is("# Coffee"))
        .await
        .unwrap();
    server.publish("/a.md", "# Cocoa").await;
    tokio::time::timeout(timeout, until_body_is("# Cocoa"))
        .await
        .unwrap();
}
