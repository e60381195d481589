//! A proxy that injects faults, in front of the MinIO that `MINIO` names, or else of a bucket in memory.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use ring::{digest, hmac};
use time::format_description::well_known::Rfc3339;

use super::memory::Memory;
use super::minio::Minio;

pub const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub const KEY: &str = "test-access-key";
pub const SECRET: &str = "test/secret+key";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An HTTP request to the bucket `backups`.
pub struct Request {
    pub method: String,
    pub target: String,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Request {
    /// A request of the test itself. Its signature is in the query, and does not cover the body.
    pub fn signed(addr: &str, method: &str, key: &str, query: &[(&str, &str)]) -> Request {
        let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let now = time::UtcDateTime::now().truncate_to_second().format(&Rfc3339).expect("a date");
        let time = now.replace(['-', ':'], "");
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let credential = format!("{KEY}/{scope}");
        let mut parameters = BTreeMap::from([
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", &credential),
            ("X-Amz-Date", &time),
            ("X-Amz-Expires", "600"),
            ("X-Amz-SignedHeaders", "host"),
        ]);
        parameters.extend(query.iter().copied());
        let pairs: Vec<_> =
            parameters.iter().map(|(name, value)| format!("{name}={}", escaped(value))).collect();
        let (path, query) = (format!("/backups/{}", escaped(key).replace("%2F", "/")), pairs.join("&"));
        let request = format!("{method}\n{path}\n{query}\nhost:{addr}\n\nhost\nUNSIGNED-PAYLOAD");
        let hash = hex(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let secret = scope.split('/').fold(format!("AWS4{SECRET}").into_bytes(), mac);
        let signature = hex(&mac(secret, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}")));
        Request {
            method: method.to_owned(),
            target: format!("{path}?{query}&X-Amz-Signature={signature}"),
            headers: [("host".into(), addr.into())].into(),
            body: Vec::new(),
        }
    }

    pub fn read(stream: impl Read) -> Option<Request> {
        let mut reader = BufReader::new(stream);
        let head: Vec<String> =
            reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let mut words = head.first()?.split(' ').map(str::to_owned);
        let headers = head[1..].iter().filter_map(|line| line.split_once(": "));
        let mut headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.remove("content-length").map_or(Some(0), |bytes| bytes.parse().ok())?];
        reader.read_exact(&mut body).ok()?;
        Some(Request { method: words.next()?, target: words.next()?, headers, body })
    }

    /// The whole response of the server at `addr`. HTTP/1.0 has no chunks, and ends with the connection.
    pub fn send(&self, addr: &str) -> std::io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(addr)?;
        let headers: String =
            self.headers.iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
        let (Request { method, target, body, .. }, mut response) = (self, Vec::new());
        write!(stream, "{method} {target} HTTP/1.0\r\n{headers}content-length: {}\r\n\r\n", body.len())?;
        stream.write_all(body)?;
        stream.read_to_end(&mut response).map(|_| response)
    }

    /// `None`: it is for another bucket.
    pub fn key(&self) -> Option<String> {
        let path = self.target.split('?').next()?;
        let path = path
            .strip_prefix("/backups/")
            .or_else(|| Some(path.strip_prefix("http://backups.")?.split_once('/')?.1))?;
        Some(percent_decode_str(path).decode_utf8_lossy().into_owned())
    }

    pub fn is(&self, method: &str, key_end: &str) -> bool {
        self.method == method && self.key().is_some_and(|key| key.ends_with(key_end))
    }

    pub fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs = self.target.split_once('?')?.1.split('&').filter_map(|pair| pair.split_once('='));
        pairs
            .find(|pair| pair.0 == name)
            .map(|pair| percent_decode_str(pair.1).decode_utf8_lossy().into_owned())
    }
}

pub fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

pub fn error(status: u16, code: &str) -> Vec<u8> {
    response(status, "", format!("<Error><Code>{code}</Code><Message>a fault</Message></Error>").as_bytes())
}

pub enum Fault {
    /// This is the response, and the server gets nothing.
    Reply(Vec<u8>),
    /// The server gets the body with one bit changed.
    DamageBody,
    /// The server executes the request, and the response lacks its last byte.
    CutResponse,
    /// The server executes the request, and the connection closes without a response.
    LoseResponse,
}

/// What is behind the proxy.
pub enum Server {
    Memory(Mutex<Memory>),
    Minio(Minio),
}

impl Server {
    fn execute(&self, request: &Request) -> Vec<u8> {
        match self {
            Server::Memory(memory) => memory.lock().expect("no panic").execute(request),
            Server::Minio(minio) => request.send(&minio.addr).unwrap_or_default(),
        }
    }

    /// The body of the response, which must be a success.
    pub fn call(&self, method: &str, key: &str, query: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
        let response = self
            .execute(&Request { body: body.to_vec(), ..Request::signed("127.0.0.1", method, key, query) });
        assert_eq!(response[9], b'2', "{}", String::from_utf8_lossy(&response));
        response[response.windows(4).position(|end| end == b"\r\n\r\n").expect("a head") + 4..].to_vec()
    }

    pub fn put(&self, key: &str, body: &[u8]) {
        self.call("PUT", key, &[], body);
    }

    /// All keys that begin with `prefix`.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let after = keys.last().map_or("", String::as_str);
            let query = [("list-type", "2"), ("prefix", prefix), ("start-after", after)];
            match &texts(&self.call("GET", "", &query, b""), "Key")[..] {
                [] => return keys,
                page => keys.extend_from_slice(page),
            }
        }
    }

    /// The number of unfinished uploads of `key`.
    pub fn uploads(&self, key: &str) -> usize {
        texts(&self.call("GET", "", &[("prefix", key), ("uploads", "")], b""), "UploadId").len()
    }
}

fn texts(xml: &[u8], element: &str) -> Vec<String> {
    let document = roxmltree::Document::parse(str::from_utf8(xml).expect("text")).expect("XML");
    let elements = document.descendants().filter(|node| node.tag_name().name() == element);
    elements.filter_map(|node| node.text().map(str::to_owned)).collect()
}

type Faults = Arc<dyn Fn(&Server, &Request) -> Option<Fault> + Send + Sync>;

pub struct Proxy {
    pub addr: String,
    pub server: Arc<Server>,
    faults: Arc<Mutex<Faults>>,
    has_ended: Arc<AtomicBool>,
}

impl Proxy {
    pub fn start() -> Proxy {
        std::env::var_os("MINIO")
            .map_or_else(Proxy::in_memory, |_| Proxy::before(Server::Minio(Minio::start())))
    }

    pub fn in_memory() -> Proxy {
        Proxy::before(Server::Memory(Mutex::default()))
    }

    fn before(server: Server) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = Proxy {
            addr: listener.local_addr().expect("bound").to_string(),
            server: Arc::new(server),
            faults: Arc::new(Mutex::new(Arc::new(|_: &Server, _: &Request| None))),
            has_ended: Arc::default(),
        };
        let (server, faults, has_ended) =
            (Arc::downgrade(&proxy.server), proxy.faults.clone(), proxy.has_ended.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !has_ended.load(Ordering::Relaxed)) {
                let (server, faults) = (server.upgrade(), faults.lock().expect("no panic").clone());
                std::thread::spawn(move || serve(stream, &*server?, &faults));
            }
        });
        proxy
    }

    /// From now on, `faults` decides on each request.
    pub fn inject(&self, faults: impl Fn(&Server, &Request) -> Option<Fault> + Send + Sync + 'static) {
        *self.faults.lock().expect("no panic") = Arc::new(faults);
    }

    pub fn heal(&self) {
        self.inject(|_, _| None);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(&self.addr);
        if let Server::Minio(minio) = &*self.server {
            minio.kill();
        }
    }
}

fn serve(mut stream: TcpStream, server: &Server, faults: &Faults) -> Option<()> {
    let mut request = Request::read(&stream)?;
    let response = match faults(server, &request) {
        None => server.execute(&request),
        Some(Fault::Reply(response)) => response,
        Some(Fault::DamageBody) => {
            request.body[0] ^= 1;
            server.execute(&request)
        }
        Some(Fault::CutResponse) => server.execute(&request).split_last()?.1.to_vec(),
        Some(Fault::LoseResponse) => server.execute(&request)[..0].to_vec(),
    };
    stream.write_all(&response).ok()
}
