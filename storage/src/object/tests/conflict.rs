//! Tests against a service that responds with 409 for a while, as S3 does when two clients create an object
//! concurrently.

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Reads one request and returns its method and body.
pub(super) async fn request(stream: &mut BufReader<TcpStream>) -> Option<(String, Vec<u8>)> {
    let mut first = String::new();
    let mut body = Vec::new();
    stream.read_line(&mut first).await.ok().filter(|read| *read > 0)?;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        let line = line.trim_end().to_ascii_lowercase();
        if let Some(len) = line.strip_prefix("content-length:") {
            body.resize(len.trim().parse().unwrap(), 0);
        }
        if line.is_empty() {
            break;
        }
    }
    stream.read_exact(&mut body).await.ok()?;
    Some((first.split(' ').next()?.to_owned(), body))
}

/// Rejects `conflicts` writes with 409 and accepts the next one. Until then the object does not exist.
async fn serve(listener: TcpListener, conflicts: usize) -> Vec<u8> {
    let mut refused = 0;
    loop {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        if let Some((method, body)) = request(&mut stream).await {
            let is_write = method == "PUT";
            let status = match is_write {
                true if refused < conflicts => "409 Conflict",
                true => "200 OK",
                false => "404 Not Found",
            };
            let response =
                format!("HTTP/1.1 {status}\r\nETag: \"1\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            stream.get_mut().write_all(response.as_bytes()).await.unwrap();
            if is_write && refused == conflicts {
                return body;
            }
            refused += usize::from(is_write);
        }
    }
}

#[tokio::test]
async fn an_object_that_somebody_else_writes_just_now_is_tried_again() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let environment =
        [("AWS_ENDPOINT_URL_S3", endpoint.as_str()), ("AWS_ACCESS_KEY_ID", "k"), ("AWS_SECRET_ACCESS_KEY", "s")];
    let bucket = open("s3://bucket", &environment).unwrap();
    let (written, created) = tokio::join!(serve(listener, 2), bucket.create("a", Bytes::from_static(b"one")));
    assert_eq!((written.as_slice(), created.unwrap()), (&b"one"[..], PutOutcome::New));
}
