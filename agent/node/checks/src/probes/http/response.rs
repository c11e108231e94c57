//! Parses HTTP/1 responses as leniently as Go's `net/http`: folded lines, any number of headers, any version, any bytes
//! in names and values. Old services send such responses. hyper accepts only versions 1.0 and 1.1.

use std::io;

use shared_go::os;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use super::output::Output;

/// The size limit of a response's head, as in Go's HTTP client.
const HEAD_BYTES_MAX: u64 = 10 << 20;
/// The most informational (1xx) responses before the final one, as in Go's HTTP client.
const INFORMATIONAL_MAX: usize = 5;
/// The longest line with a chunk's size and extensions.
const CHUNK_LINE_BYTES_MAX: u64 = 4096;
/// The headers that a check needs. All others are skipped.
const KNOWN_HEADERS: [&str; 4] = ["content-encoding", "content-length", "location", "transfer-encoding"];

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub(in crate::probes) enum ResponseError {
    /// The server closed the connection without a byte.
    #[error("EOF")]
    Closed,
    /// The status line could not be read.
    #[error(transparent)]
    FirstLine(HeadError),
    #[error("net/http: HTTP/1.x transport connection broken: {0}")]
    Broken(HeadError),
}

#[derive(Debug, thiserror::Error)]
pub(in crate::probes) enum HeadError {
    #[error("{}", os::error_text(.0))]
    Read(io::Error),
    #[error("unexpected EOF")]
    Incomplete,
    #[error("net/http: server response headers exceeded {HEAD_BYTES_MAX} bytes; aborted")]
    TooLong,
    #[error("net/http: too many 1xx informational responses")]
    TooManyInformational,
    #[error("malformed HTTP response {0:?}")]
    StatusLine(String),
    #[error("malformed HTTP status code {0:?}")]
    StatusCode(String),
    #[error("malformed HTTP version {0:?}")]
    Version(String),
    #[error("malformed MIME header initial line: {0}")]
    FoldedFirstHeader(String),
    #[error("malformed MIME header: missing colon: {0:?}")]
    MissingColon(String),
    #[error("unsupported transfer encoding: {0:?}")]
    UnsupportedEncoding(String),
    #[error("too many transfer encodings: {}", list(.0))]
    SeveralEncodings(Vec<String>),
    #[error("http: message cannot contain multiple Content-Length headers; got {}", list(.0))]
    SeveralLengths(Vec<String>),
    #[error("bad Content-Length {0:?}")]
    InvalidLength(String),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) code: u16,
    /// Code and reason, as the server wrote them.
    pub(super) status: String,
    /// The response's headers that are in [`KNOWN_HEADERS`].
    headers: Vec<(&'static str, String)>,
    framing: Framing,
}

/// How the end of the body is recognised.
#[derive(Debug, Default, PartialEq, Eq)]
enum Framing {
    /// The body ends when the connection closes.
    #[default]
    UntilClose,
    ContentLength(u64),
    Chunked,
}

impl Head {
    /// Whether the response is a redirect to follow. As in Go, a 307 or 308 without a location is the final response.
    pub(super) fn is_redirect(&self) -> bool {
        matches!(self.code, 301..=303 | 307 | 308) && self.header("location").is_some_and(|to| !to.is_empty())
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(kept, _)| *kept == name).map(|(_, value)| value.as_str())
    }
}

/// Reads the head of the final response, skipping up to five informational (1xx) responses. Errors have Go's texts.
pub(super) async fn read_head(method: &str, from: &mut (impl AsyncBufRead + Unpin)) -> Result<Head, ResponseError> {
    for _ in 0..=INFORMATIONAL_MAX {
        let mut lines = Lines { from: &mut *from, left: HEAD_BYTES_MAX };
        let line = lines.next().await.map_err(ResponseError::FirstLine)?.ok_or(ResponseError::Closed)?;
        let mut head = status_line(&line).map_err(ResponseError::Broken)?;
        read_headers(&mut lines, &mut head).await.map_err(ResponseError::Broken)?;
        // A 101 that was not requested is the final response.
        if (100..200).contains(&head.code) && head.code != 101 {
            continue;
        }
        head.framing = framing(&head, method, !line.starts_with("HTTP/1.0 ")).map_err(ResponseError::Broken)?;
        return Ok(head);
    }
    Err(ResponseError::Broken(HeadError::TooManyInformational))
}

/// Reads lines without their line ends, up to `left` bytes in all.
struct Lines<'a, R> {
    from: &'a mut R,
    left: u64,
}

impl<R: AsyncBufRead + Unpin> Lines<'_, R> {
    /// Reads the next line. Returns `None` at the end of the connection.
    async fn next(&mut self) -> Result<Option<String>, HeadError> {
        let mut line = Vec::new();
        let count = (&mut *self.from).take(self.left).read_until(b'\n', &mut line).await.map_err(HeadError::Read)?;
        self.left -= count as u64;
        if self.left == 0 {
            return Err(HeadError::TooLong);
        }
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        Ok((count > 0).then(|| String::from_utf8_lossy(line).into_owned()))
    }
}

fn status_line(line: &str) -> Result<Head, HeadError> {
    let (version, status) = line.split_once(' ').ok_or_else(|| HeadError::StatusLine(line.to_owned()))?;
    let status = status.trim_start_matches(' ');
    let code = status.split(' ').next().unwrap_or_default();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if code.len() != 3 || !is_number(code) {
        return Err(HeadError::StatusCode(code.to_owned()));
    }
    let numbers = version.strip_prefix("HTTP/").and_then(|numbers| numbers.split_once('.'));
    if !numbers.is_some_and(|(major, minor)| is_number(major) && is_number(minor)) {
        return Err(HeadError::Version(version.to_owned()));
    }
    Ok(Head { code: code.parse().unwrap_or_default(), status: status.to_owned(), ..Head::default() })
}

async fn read_headers<R: AsyncBufRead + Unpin>(lines: &mut Lines<'_, R>, head: &mut Head) -> Result<(), HeadError> {
    let mut is_first = true;
    let mut was_kept = false;
    loop {
        let line = lines.next().await?.ok_or(HeadError::Incomplete)?;
        if line.is_empty() {
            return Ok(());
        }
        let is_folded = line.starts_with([' ', '\t']);
        if is_folded && is_first {
            return Err(HeadError::FoldedFirstHeader(line));
        }
        is_first = false;
        if is_folded {
            if was_kept && let Some((_, value)) = head.headers.last_mut() {
                let more = line.trim();
                if !value.is_empty() && !more.is_empty() {
                    value.push(' ');
                }
                value.push_str(more);
            }
            continue;
        }
        let Some((name, value)) = line.split_once(':') else {
            return Err(HeadError::MissingColon(line));
        };
        let kept = KNOWN_HEADERS.iter().find(|kept| kept.eq_ignore_ascii_case(name.trim_end()));
        was_kept = kept.is_some();
        head.headers.extend(kept.map(|kept| (*kept, value.trim().to_owned())));
    }
}

fn framing(head: &Head, method: &str, has_chunks: bool) -> Result<Framing, HeadError> {
    let all =
        |name: &str| head.headers.iter().filter(|(kept, _)| *kept == name).map(|(_, value)| value.clone()).collect();
    let encodings: Vec<String> = all("transfer-encoding");
    let lengths: Vec<String> = all("content-length");
    let is_chunked = match encodings.as_slice() {
        _ if !has_chunks => false,
        [] => false,
        [one] if one.eq_ignore_ascii_case("chunked") => true,
        [other] => return Err(HeadError::UnsupportedEncoding(other.clone())),
        _ => return Err(HeadError::SeveralEncodings(encodings)),
    };
    if lengths.iter().any(|length| *length != lengths[0]) {
        return Err(HeadError::SeveralLengths(lengths));
    }
    if method == "HEAD" || [204, 304].contains(&head.code) {
        return Ok(Framing::ContentLength(0));
    }
    match lengths.first().map(String::as_str) {
        _ if is_chunked => Ok(Framing::Chunked),
        None | Some("") => Ok(Framing::UntilClose),
        Some(length) if length.bytes().all(|byte| byte.is_ascii_digit()) && length.parse::<i64>().is_ok() => {
            Ok(Framing::ContentLength(length.parse().unwrap_or_default()))
        }
        Some(length) => Err(HeadError::InvalidLength(length.to_owned())),
    }
}

/// Formats a list of strings as Go prints it: `["a" "b"]`.
fn list(texts: &[String]) -> String {
    format!("{texts:?}").replace("\", \"", "\" \"")
}

/// Reads the body up to its end, an error or the limit of the output. Errors do not matter: the status code is known.
pub(super) async fn read_body(head: &Head, from: &mut (impl AsyncBufRead + Unpin), into: &mut Output) {
    match head.framing {
        Framing::UntilClose => drop(copy(u64::MAX, from, into).await),
        Framing::ContentLength(length) => drop(copy(length, from, into).await),
        Framing::Chunked => while let Some(()) = read_chunk(from, into).await {},
    }
}

/// Reads one chunk into the output. Returns `None` after the last chunk, or if the body is malformed.
async fn read_chunk(from: &mut (impl AsyncBufRead + Unpin), into: &mut Output) -> Option<()> {
    let mut lines = Lines { from: &mut *from, left: CHUNK_LINE_BYTES_MAX };
    let line = lines.next().await.ok()??;
    let size = u64::from_str_radix(line.split(';').next()?.trim(), 16).ok().filter(|size| *size > 0)?;
    copy(size, from, into).await?;
    // Skip the line end that follows the chunk's data.
    Lines { from, left: CHUNK_LINE_BYTES_MAX }.next().await.ok()?.map(drop)
}

/// Copies `length` bytes into the output. Returns `None` if the connection ends before that, or if the output takes no
/// more.
async fn copy(length: u64, from: &mut (impl AsyncBufRead + Unpin), into: &mut Output) -> Option<()> {
    let mut left = length;
    while left > 0 {
        let bytes = from.fill_buf().await.ok().filter(|bytes| !bytes.is_empty())?;
        let count = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        into.push(&bytes[..count])?;
        from.consume(count);
        left -= count as u64;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares status and body of a response to a GET, or the error.
    #[track_caller]
    fn check(answer: &str, expected: Result<&str, &str>) {
        let read = async {
            let mut from = answer.as_bytes();
            let head = read_head("GET", &mut from).await?;
            let mut output = Output::new(100, head.header("content-encoding"));
            read_body(&head, &mut from, &mut output).await;
            Ok(format!("{}|{}", head.status, output.into_text()))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let read = runtime.block_on(read).map_err(|error: ResponseError| error.to_string());
        let broken = |why: &str| match why {
            "EOF" => why.to_owned(),
            why => format!("net/http: HTTP/1.x transport connection broken: {why}"),
        };
        assert_eq!(read, expected.map(str::to_owned).map_err(broken), "{answer:?}");
    }

    #[test]
    fn unusual_heads_are_parsed() {
        check("HTTP/1.1 200 All is well\r\nX: a\r\n b\r\n\tc\r\nY : d\r\n\r\nok", Ok("200 All is well|ok"));
        check("HTTP/2.0 200 OK\nContent-Length: 2\n\nok and more", Ok("200 OK|ok"));
        check("HTTP/1.1 200\r\n: x\r\nX(\u{fc}) /: a\0b\r\n\r\nok", Ok("200|ok"));
        check("HTTP/1.1  200 OK\r\nContent-Length:\r\n\r\nok", Ok("200 OK|ok"));
        check(&format!("HTTP/1.0 200 OK\r\n{}\r\nok", "X: a\r\n".repeat(5000)), Ok("200 OK|ok"));
        // A head filled with folded lines must be parsed in linear time, or this test would hang.
        check(&format!("HTTP/1.1 200 OK\nLocation: a\n{}\nok", " b\n".repeat(3_000_000)), Ok("200 OK|ok"));
        let hints = "HTTP/1.1 103 Early Hints\r\n\r\n".repeat(5);
        check(&format!("{hints}HTTP/1.1 204 No Content\r\n\r\nok"), Ok("204 No Content|"));
    }

    #[test]
    fn malformed_heads_have_gos_errors() {
        check("", Err("EOF"));
        check("<html>", Err("malformed HTTP response \"<html>\""));
        check("HTTP/2 200 OK\r\n\r\n", Err("malformed HTTP version \"HTTP/2\""));
        check("HTTP/1.1 20 OK\r\n\r\n", Err("malformed HTTP status code \"20\""));
        check("HTTP/1.1\t200 OK\r\n\r\n", Err("malformed HTTP status code \"OK\""));
        check("HTTP/1.1 200 OK\r\nX: a\r\n", Err("unexpected EOF"));
        check("HTTP/1.1 200 OK\r\n X: a\r\n\r\n", Err("malformed MIME header initial line:  X: a"));
        check("HTTP/1.1 200 OK\r\nX\r\n\r\n", Err("malformed MIME header: missing colon: \"X\""));
        check("HTTP/1.1 200 OK\r\nContent-Length: +2\r\n\r\n", Err("bad Content-Length \"+2\""));
        let lengths = "http: message cannot contain multiple Content-Length headers; got [\"2\" \"3\"]";
        check("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\n", Err(lengths));
        check("HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n", Err("unsupported transfer encoding: \"gzip\""));
        let hints = "HTTP/1.1 103 Early Hints\r\n\r\n".repeat(6);
        check(&hints, Err("net/http: too many 1xx informational responses"));
        let endless = format!("HTTP/1.1 200 OK\r\nX: {}", "a".repeat(11 << 20));
        check(&endless, Err("net/http: server response headers exceeded 10485760 bytes; aborted"));
    }

    #[test]
    fn an_incomplete_body_is_kept() {
        let chunked = |body: &str| format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n{body}");
        check(&chunked("2;a=b\r\nok\r\n0001 \r\n!\r\n0\r\nX: a\r\n\r\n"), Ok("200 OK|ok!"));
        check(&chunked("5\r\nok"), Ok("200 OK|ok"));
        check(&chunked("2\r\nok\r\nzz\r\nno"), Ok("200 OK|ok"));
        check("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok", Ok("200 OK|ok"));
    }
}
