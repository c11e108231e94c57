//! The lingering close: discards what a client still sends after an early response, such as a 413.
//!
//! Closing with unread bytes would reset the connection, and the client would see a broken pipe instead of the response.
//! Many clients read nothing before they have sent their whole body.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::shared_stream;

/// How long a client may go on sending after its response, and how long it may pause. Both are nginx's defaults.
const TIME_MAX: Duration = Duration::from_secs(30);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(5);
const READ_BYTES_MAX: usize = 32 << 10;

/// Ends the sending side of a connection, and discards its bytes until the client closes it.
pub(super) async fn close(socket: &TcpStream, pause_max: Duration) {
    // The call fails only for a closed connection, which the first read reports too.
    let _ = SockRef::from(socket).shutdown(Shutdown::Write);
    discard(pause_max, &mut |cx| {
        let mut bytes = [MaybeUninit::uninit(); READ_BYTES_MAX];
        let mut read = ReadBuf::uninit(&mut bytes);
        shared_stream::poll_read(socket, cx, &mut read).map(|result| result.is_ok() && !read.filled().is_empty())
    })
    .await;
}

/// Calls `skip` until it returns false for the end of the data, or a time limit is reached.
pub(super) async fn discard(pause_max: Duration, skip: &mut (dyn FnMut(&mut Context<'_>) -> Poll<bool> + Send)) {
    let rest = async { while timeout(pause_max, poll_fn(&mut *skip)).await.unwrap_or(false) {} };
    let _ = timeout(TIME_MAX, rest).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, interval};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_pauses_or_never_ends_is_given_up() {
        for (period_s, expected) in [(4, TIME_MAX), (6, PAUSE_MAX)] {
            let began = Instant::now();
            let mut pieces = interval(Duration::from_secs(period_s));
            discard(PAUSE_MAX, &mut |cx| pieces.poll_tick(cx).map(|_| true)).await;
            assert_eq!(began.elapsed().as_secs(), expected.as_secs(), "a piece every {period_s} s");
        }
    }
}
