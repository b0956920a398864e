//! The smallest server that passes everything on: `front 127.0.0.1:8080 http://127.0.0.1:8000`.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use proxy::{AnswerBody, Client, Config, Proxy, Route};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let (Some(listen), Some(to)) = (args.next(), args.next()) else {
        return Err("usage: front ADDRESS ORIGIN".into());
    };
    let proxy = Arc::new(Proxy::new(Config {
        routes: vec![Route::to(to.parse()?)],
        ..Config::default()
    })?);
    let listener = TcpListener::bind(listen).await?;
    loop {
        let (stream, addr) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let client = Client {
            addr,
            is_tls: false,
        };
        let proxy = proxy.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| answer(&proxy, client, request));
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new());
            // A client that leaves is no error.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn answer(
    proxy: &Proxy,
    client: Client,
    request: Request<Incoming>,
) -> Result<Response<Either<AnswerBody, Full<Bytes>>>, Infallible> {
    Ok(match proxy.forward(request, &client).await {
        Ok(forwarded) => forwarded.response.map(Either::Left),
        Err(failure) => {
            eprintln!("{failure}");
            let mut response = Response::new(Either::Right(Full::from(failure.told())));
            *response.status_mut() = failure.status();
            response
        }
    })
}
