//! `wait-for-api` against a TLS server.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::thread;

use rustls::{ServerConfig, ServerConnection, StreamOwned};

const SCRIPT: &str = include_str!("../../src/scripts/wait-for-api.sh");

#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn tls() -> Arc<ServerConfig> {
    let pair = rcgen::generate_simple_self_signed([]).unwrap();
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![pair.cert.into()], pair.signing_key.into());
    Arc::new(config.unwrap())
}

/// Gives every request of a connection the same answer.
fn answer(socket: TcpStream, status: u16, body: &str) {
    let connection = ServerConnection::new(tls()).unwrap();
    let mut stream = BufReader::new(StreamOwned::new(connection, socket));
    let length = body.len();
    let reply = format!("HTTP/1.1 {status} -\r\nContent-Length: {length}\r\n\r\n{body}");
    let mut line = String::new();
    while stream.read_line(&mut line).is_ok_and(|read| read > 0) {
        if line == "\r\n" {
            stream.get_mut().write_all(reply.as_bytes()).unwrap();
        }
        line.clear();
    }
}

#[test]
fn gets_past_other_servers_that_answered_at_the_address() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let (sender, accepted) = std::sync::mpsc::channel();
    thread::spawn(move || {
        for (status, body) in [(403, "token"), (200, "other"), (200, "token")] {
            let socket = listener.accept().unwrap().0;
            sender.send(()).unwrap();
            answer(socket, status, body);
        }
    });
    let caller = std::process::id().to_string();
    let output = Command::new("timeout")
        .args(["60", "sh", "-c", SCRIPT, "wait-for-api", "127.0.0.1", &port])
        .args(["/", "token", &caller, "0.05"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(accepted.try_iter().count(), 3);
}
