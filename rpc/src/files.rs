//! Serves the genesis and the snapshot archives over HTTP to bootstrapping nodes (solana-rpc-4.4.0 rpc_service.rs).
//!
//! A file is open only while a piece of it is read. A slow client therefore neither keeps a deleted archive on disk nor
//! holds a file descriptor for it.

use {
    hyper::{
        HeaderMap, Method, StatusCode,
        body::{Body, Bytes, Frame, SizeHint},
        header::{self, HeaderValue},
    },
    jsonrpsee::server::{HttpBody, HttpResponse},
    std::{
        fs::{File, OpenOptions},
        future::Future,
        io,
        ops::Range,
        os::unix::fs::{FileExt, OpenOptionsExt},
        path::{Path, PathBuf},
        pin::Pin,
        task::{Context, Poll, ready},
    },
    tandem_snapshot::{ArchiveName, find_highest, locate},
    tokio::task::{JoinHandle, spawn_blocking},
};

/// The folders from which the genesis and the snapshot archives are served.
#[derive(Clone, Debug)]
pub struct Files {
    pub ledger: PathBuf,
    pub archives: PathBuf,
}

impl Files {
    /// Returns the newest full snapshot archive, and the newest incremental one that is based on it.
    pub fn highest(&self) -> Option<(ArchiveName, Option<ArchiveName>)> {
        find_highest(&self.archives).ok().flatten()
    }

    /// Maps a URL path to a download, if it names one. Only a well-formed archive name reaches the file system.
    pub fn find(&self, path: &str) -> Option<Download> {
        let name = path.strip_prefix('/')?;
        match name {
            GENESIS => Some(Download::File(self.ledger.join(GENESIS))),
            "snapshot.tar.bz2" => Some(Download::Newest { is_full: true }),
            "incremental-snapshot.tar.bz2" => Some(Download::Newest { is_full: false }),
            _ => {
                let archive = ArchiveName::of(Path::new(name)).ok()?.to_string();
                (archive == name).then(|| Download::File(self.archives.join(archive)))
            }
        }
    }

    /// Answers an HTTP request on a port that serves only files.
    pub async fn respond(self, method: Method, path: &str, headers: HeaderMap) -> HttpResponse {
        match self.find(path) {
            Some(wanted) if [Method::GET, Method::HEAD].contains(&method) => self.answer(wanted, method, headers).await,
            Some(_) => empty(StatusCode::METHOD_NOT_ALLOWED),
            None => empty(StatusCode::NOT_FOUND),
        }
    }

    /// Answers a `GET` or `HEAD` request for a file, and honours its `Range` header.
    pub async fn answer(self, wanted: Download, method: Method, headers: HeaderMap) -> HttpResponse {
        // The disk may be slow, and must not block the async runtime.
        let answered = spawn_blocking(move || match wanted {
            Download::File(path) => file(&locate(&path), &headers),
            Download::Newest { is_full } => self.newest(is_full),
        });
        let mut response = answered.await.unwrap_or_else(|_| empty(StatusCode::INTERNAL_SERVER_ERROR));
        if method == Method::HEAD {
            *response.body_mut() = HttpBody::empty();
        }
        response
    }

    /// Redirects to the newest full or incremental snapshot archive.
    fn newest(&self, is_full: bool) -> HttpResponse {
        let name = self.highest().and_then(|(full, incremental)| if is_full { Some(full) } else { incremental });
        let Some(name) = name else { return empty(StatusCode::NOT_FOUND) };
        let mut response = empty(StatusCode::SEE_OTHER);
        set(&mut response, header::LOCATION, &format!("/{name}"));
        response
    }
}

/// The download that a URL path names: a file, or a redirect to the newest snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Download {
    File(PathBuf),
    Newest { is_full: bool },
}

fn file(path: &Path, headers: &HeaderMap) -> HttpResponse {
    let size = match open(path).and_then(|file| file.metadata()) {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!("a file that was asked for cannot be read: {}: {error}", path.display());
            return empty(StatusCode::INTERNAL_SERVER_ERROR);
        }
        Ok(_) | Err(_) => return empty(StatusCode::NOT_FOUND),
    };
    let (status, range) = match part(headers, size) {
        Part::All => (StatusCode::OK, 0..size),
        Part::Range(range) => (StatusCode::PARTIAL_CONTENT, range),
        Part::Nothing => {
            let mut response = empty(StatusCode::RANGE_NOT_SATISFIABLE);
            set(&mut response, header::CONTENT_RANGE, &format!("bytes */{size}"));
            return response;
        }
    };
    let Range { start, end } = range;
    let mut response = HttpResponse::new(HttpBody::new(FileBody { path: path.to_owned(), range, reading: None }));
    *response.status_mut() = status;
    set(&mut response, header::CONTENT_LENGTH, &(end - start).to_string());
    set(&mut response, header::ACCEPT_RANGES, "bytes");
    set(&mut response, header::CONTENT_TYPE, "application/octet-stream");
    if status == StatusCode::PARTIAL_CONTENT {
        set(&mut response, header::CONTENT_RANGE, &format!("bytes {start}-{}/{size}", end - 1));
    }
    response
}

#[derive(PartialEq, Eq, Debug)]
enum Part {
    All,
    Range(Range<u64>),
    /// The requested range starts beyond the end of the file.
    Nothing,
}

/// Returns the part of a file that the `Range` header asks for. Malformed or multiple ranges give the whole file (RFC
/// 9110, 14.2), and so does `If-Range`, because we send no ETag or date that it could match.
fn part(headers: &HeaderMap, size: u64) -> Part {
    let range = headers.get(header::RANGE).filter(|_| !headers.contains_key(header::IF_RANGE));
    let range = range.and_then(|range| range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-'));
    let range = match range {
        Some(("", last)) => last.parse().ok().map(|last: u64| size.saturating_sub(last)..size),
        Some((first, "")) => first.parse().ok().map(|first| first..size),
        Some((first, last)) => match (first.parse::<u64>(), last.parse::<u64>()) {
            (Ok(first), Ok(last)) if first <= last => Some(first..size.min(last.saturating_add(1))),
            (_, _) => None,
        },
        None => None,
    };
    match range {
        None => Part::All,
        Some(range) if range.start >= size => Part::Nothing,
        Some(range) => Part::Range(range),
    }
}

/// A response body that reads a range of a file piece by piece.
struct FileBody {
    path: PathBuf,
    range: Range<u64>,
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
}

impl Body for FileBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Range { start, end } = self.range;
        if start == end {
            return Poll::Ready(None);
        }
        let path = &self.path.clone();
        let reading = self.reading.get_or_insert_with(|| {
            let path = path.clone();
            spawn_blocking(move || {
                let mut piece = vec![0; usize::try_from(end - start).unwrap_or(PIECE_BYTES).min(PIECE_BYTES)];
                open(&path)?.read_exact_at(&mut piece, start)?;
                Ok(piece)
            })
        });
        let piece = ready!(Pin::new(reading).poll(task)).map_err(io::Error::other).flatten();
        self.reading = None;
        let piece = piece?;
        self.range.start += piece.len() as u64;
        Poll::Ready(Some(Ok(Frame::data(piece.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.range.end - self.range.start)
    }
}

/// Opens a file unless it is a symbolic link, which could lead out of the folder.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW).open(path)
}

fn empty(status: StatusCode) -> HttpResponse {
    let mut response = HttpResponse::new(HttpBody::empty());
    *response.status_mut() = status;
    response
}

fn set(response: &mut HttpResponse, name: header::HeaderName, value: &str) {
    let value = HeaderValue::from_str(value).expect("invariant: names of archives and numbers are plain text");
    response.headers_mut().insert(name, value);
}

const GENESIS: &str = "genesis.tar.bz2";
/// The bytes that each download reads into memory at a time.
const PIECE_BYTES: usize = 1 << 18;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges() {
        let part_of = |range: &'static str| {
            let headers = HeaderMap::from_iter([(header::RANGE, HeaderValue::from_static(range))]);
            part(&headers, 100)
        };
        assert_eq!(part(&HeaderMap::new(), 100), Part::All);
        for (text, range) in
            [("0-0", 0..1), ("10-19", 10..20), ("90-", 90..100), ("-5", 95..100), ("90-900", 90..100), ("-900", 0..100)]
        {
            assert_eq!(part_of(Box::leak(format!("bytes={text}").into())), Part::Range(range), "{text}");
        }
        for nothing in ["bytes=100-", "bytes=100-200", "bytes=-0"] {
            assert_eq!(part_of(nothing), Part::Nothing, "{nothing}");
        }
        for other in ["bytes=5-4", "bytes=1-2,5-6", "lines=1-2", "bytes=x-", "bytes=-"] {
            assert_eq!(part_of(other), Part::All, "{other}");
        }
    }

    #[test]
    fn no_path_leads_out_of_the_folder() {
        let files = Files { ledger: "/ledger".into(), archives: "/archives".into() };
        let name = format!("snapshot-5-{}.tar.zst", tandem_types::Hash::new_from_array([7; 32]));
        assert_eq!(files.find(&format!("/{name}")), Some(Download::File(PathBuf::from("/archives").join(&name))));
        assert_eq!(files.find("/genesis.tar.bz2"), Some(Download::File("/ledger/genesis.tar.bz2".into())));
        let others = ["", "/", "/genesis.bin", "/../ledger/genesis.tar.bz2", "/admin.rpc", "/snapshot-5-x.tar.zst"];
        let around = [
            format!("/../{name}"),
            format!("//{name}"),
            format!("/x/{name}"),
            format!("/{name}/"),
            format!("/%2e%2e/{name}"),
        ];
        for path in others.into_iter().chain(around.iter().map(String::as_str)) {
            assert_eq!(files.find(path), None, "{path}");
        }
    }
}
