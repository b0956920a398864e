//! The floors of an append over HTTP: hyper on a multi-threaded runtime, and nothing else.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver, Sender};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

/// Bodies overwrite a file of this size in a circle, so that a sync writes no metadata.
const FILE_BYTES: u64 = 32 << 20;

/// A body, and who waits for its sync.
type Write = (Bytes, oneshot::Sender<()>);

/// Responds to every request with `{}` until it is dropped.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    runtime: Option<Runtime>,
}

impl Server {
    /// With a `file`, each body is synced to it before the response.
    pub(super) fn start(file: Option<File>) -> anyhow::Result<Self> {
        let queue = file.map(start_writer).transpose()?;
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let (address, runtime) = (listener.local_addr()?, crate::runtime()?);
        runtime.spawn(accept(listener, queue));
        Ok(Self {
            address,
            runtime: Some(runtime),
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn accept(
    listener: std::net::TcpListener,
    queue: Option<Sender<Write>>,
) -> anyhow::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (socket, queue) = (listener.accept().await?.0, queue.clone());
        socket.set_nodelay(true)?;
        let service = service_fn(move |request| respond(request, queue.clone()));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn respond(
    request: Request<Incoming>,
    queue: Option<Sender<Write>>,
) -> anyhow::Result<Response<Full<Bytes>>> {
    let body = request.into_body().collect().await?.to_bytes();
    if let Some(queue) = queue {
        let (sender, synced) = oneshot::channel();
        queue.send((body, sender))?;
        synced.await?;
    }
    Ok(Response::new("{}".into()))
}

fn start_writer(file: File) -> std::io::Result<Sender<Write>> {
    // In pages, because the page cache would keep one large write in large folios.
    for offset in (0..FILE_BYTES).step_by(4096) {
        file.write_all_at(&[0; 4096], offset)?;
    }
    file.sync_all()?;
    let (sender, queue) = mpsc::channel();
    std::thread::spawn(move || write_groups(&file, &queue));
    Ok(sender)
}

/// Writes all waiting bodies with one sync. After an error, every request fails.
fn write_groups(file: &File, queue: &Receiver<Write>) -> std::io::Result<()> {
    let (mut offset, mut buffer, mut waiting) = (0, Vec::new(), Vec::new());
    for first in queue {
        for (body, sender) in [first].into_iter().chain(queue.try_iter()) {
            buffer.extend_from_slice(&body);
            waiting.push(sender);
        }
        if offset + buffer.len() as u64 > FILE_BYTES {
            offset = 0;
        }
        file.write_all_at(&buffer, offset)?;
        file.sync_data()?;
        offset += buffer.len() as u64;
        buffer.clear();
        waiting.drain(..).for_each(|sender| _ = sender.send(()));
    }
    Ok(())
}
