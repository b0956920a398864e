//! Large cohorts are sent at once and small ones later, to the same sockets.

use std::collections::BTreeMap;

use crate::listener::{Socket, tell};
use crate::world::World;

const SOCKETS: u64 = 20;
const DIRECTORIES: u64 = 10;

#[tokio::test]
async fn cohorts_of_all_sizes_share_full_sockets_without_loss_or_reordering() {
    let world = World::open().await;
    let path = |n: u64| format!("/{}/{}", n % DIRECTORIES, "x".repeat(900));
    let scopes = |n: u64| ["/".into(), format!("/{}/", n % DIRECTORIES), path(n)];
    let mut sockets = Vec::new();
    for n in 0..SOCKETS {
        let mut socket = Socket::greet(world.addr).await;
        for scope in scopes(n) {
            assert_eq!(socket.subscribe("1", &scope, None).await["t"], "ack");
        }
        sockets.push(socket);
    }
    let departed = || {
        let metrics = world.metrics();
        let mut lines = metrics.lines();
        let count = lines.find_map(|it| it.strip_prefix("tidings_stream_departed_total "));
        count.unwrap().parse::<u64>().unwrap()
    };
    // Nobody reads until the subscriptions have fallen behind.
    let mut last = 0;
    while departed() < 3 * SOCKETS {
        for _ in 0..=last % 7 {
            last += 1;
            tell(&world.store, &path(last), last);
        }
        tokio::task::yield_now().await;
    }
    for (n, mut socket) in (0..).zip(sockets) {
        let due = |scope: String| {
            let versions = (1..=last).filter(|it| path(*it).starts_with(&scope));
            (format!("doc:{scope}"), versions.collect::<Vec<_>>())
        };
        let mut due = BTreeMap::from(scopes(n).map(due));
        while due.values().any(|versions| !versions.is_empty()) {
            let frame = socket.frame().await;
            assert_ne!(frame["t"], "gap");
            for change in frame["changes"].as_array().into_iter().flatten() {
                let versions = due.get_mut(frame["scope"].as_str().unwrap()).unwrap();
                assert_eq!(change["version"], versions.remove(0), "socket {n}");
            }
        }
    }
    world.stop().await;
}
