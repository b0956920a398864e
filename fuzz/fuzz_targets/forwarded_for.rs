//! `X-Forwarded-For`: a client cannot choose its address. Input: the header that it sends.

#![no_main]

use std::net::IpAddr;

use gate::TrustedProxies;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|sent: &[u8]| {
    let proxies = TrustedProxies::parse(["10.0.0.0/8"]).unwrap();
    let (proxy, client) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
    let resolve = |peer, headers: &[&[u8]]| proxies.client(peer, headers.iter().copied());
    assert_eq!(resolve(client, &[sent]), client);
    assert_eq!(resolve(proxy, &[sent, b"192.0.2.1"]), client);
    assert_eq!(resolve(proxy, &[&[sent, b", 192.0.2.1"].concat()]), client);
    let entries: Vec<&[u8]> = sent.split(|byte| *byte == b',').collect();
    assert_eq!(resolve(proxy, &entries), resolve(proxy, &[sent]));
});
