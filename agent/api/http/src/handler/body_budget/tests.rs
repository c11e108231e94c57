//! Drawn crowds of uploads against the real limits, on a paused clock. Bytes are only counted.

use std::cell::Cell;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proptest::prelude::*;
use tokio::time::sleep;

use super::*;

const VALUE_BYTES_MAX: usize = 512 << 10;
const JSON_BYTES_MAX: usize = 1 << 20;
/// The most that one connection of HTTP/2 can have in progress; one address has fewer connections of HTTP/1.
const STREAMS_MAX: usize = 250;
const FRAME_BYTES: usize = 64 << 10;

/// Sends a burst without a pause, and then the rest in pieces.
#[derive(Clone, Copy, Debug)]
struct Upload {
    bytes: usize,
    burst_bytes: usize,
    piece_bytes: usize,
    pause: Duration,
    handling_time: Duration,
}

#[derive(Default)]
struct Agent {
    budget: BodyBudget,
    /// The bytes that bodies hold beyond their free start.
    held_bytes: Cell<usize>,
}

impl Agent {
    async fn serve(&self, upload: Upload) -> Result<(), Error> {
        let mut claim = self.budget.claim(upload.bytes);
        let mut sent = 0;
        let mut outcome = Ok(());
        while sent < upload.bytes {
            match upload.receive(sent, &mut claim).await {
                Ok(bytes) => {
                    self.hold(sent, sent + bytes);
                    sent += bytes;
                }
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
        }
        let _memory = claim.finish();
        if outcome.is_ok() && !upload.handling_time.is_zero() {
            sleep(upload.handling_time).await;
        }
        self.hold(sent, 0);
        outcome
    }

    fn hold(&self, old_bytes: usize, new_bytes: usize) {
        self.held_bytes
            .update(|held| held + new_bytes.saturating_sub(FREE_BYTES) - old_bytes.saturating_sub(FREE_BYTES));
        assert!(self.held_bytes.get() <= REQUEST_BODIES.max() + QUICK_BODIES.max() + SLOW_BODIES.max());
    }

    /// Serves each upload so many times at once, and returns the errors.
    async fn serve_all(&self, crowd: &[(usize, Upload)]) -> Vec<Error> {
        let uploads = crowd.iter().flat_map(|(count, upload)| std::iter::repeat_n(*upload, *count));
        let outcomes: FuturesUnordered<_> = uploads.map(|upload| self.serve(upload)).collect();
        outcomes.filter_map(|outcome| std::future::ready(outcome.err())).collect().await
    }

    /// Checks that a quick upload of `bytes` never waits beside the crowd, from `begin` on.
    async fn check_no_delay(&self, crowd: &[(usize, Upload)], begin: Duration, bytes: usize) {
        let quick = Upload { bytes, burst_bytes: bytes, ..QUICK };
        let probes = async {
            sleep(begin).await;
            for _ in 0..100 {
                let began = Instant::now();
                self.serve(quick).await.expect("a quick upload");
                assert_eq!(began.elapsed(), Duration::ZERO);
                sleep(Duration::from_millis(330)).await;
            }
        };
        let crowd = self.serve_all(crowd).then(|_| std::future::pending());
        tokio::select! {
            biased;
            () = crowd => {}
            () = probes => {}
        }
    }
}

const QUICK: Upload = Upload {
    bytes: VALUE_BYTES_MAX,
    burst_bytes: VALUE_BYTES_MAX,
    piece_bytes: FRAME_BYTES,
    pause: Duration::ZERO,
    handling_time: Duration::ZERO,
};

impl Upload {
    /// Waits for the bytes that follow the `sent` ones, as a handler does, and returns their number.
    async fn receive(self, sent: usize, claim: &mut Claim<'_>) -> Result<usize, Error> {
        let mut bytes = self.burst_bytes.saturating_sub(sent).min(FRAME_BYTES);
        if bytes == 0 {
            tokio::select! {
                biased;
                () = sleep(self.pause) => bytes = self.piece_bytes.min(self.bytes - sent),
                error = claim.refusal() => return Err(error),
            }
        }
        claim.add(bytes).await?;
        Ok(bytes)
    }
}

fn uploads(
    bytes_max: usize,
    piece_bytes: std::ops::Range<usize>,
    pause_ms: std::ops::Range<u64>,
) -> impl Strategy<Value = Upload> {
    let bytes = prop_oneof![1..=bytes_max, Just(bytes_max)];
    let burst_percent = prop_oneof![Just(0), 0..100_usize, Just(99)];
    (bytes, burst_percent, piece_bytes, pause_ms, 0..500_u64).prop_map(
        |(bytes, burst_percent, piece_bytes, pause_ms, handling_ms)| Upload {
            bytes,
            burst_bytes: bytes * burst_percent / 100,
            piece_bytes,
            pause: Duration::from_millis(pause_ms),
            handling_time: Duration::from_millis(handling_ms),
        },
    )
}

fn run(test: impl AsyncFnOnce(&Agent)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let agent = Agent::default();
    runtime.expect("a runtime").block_on(tokio::task::coop::unconstrained(test(&agent)));
    assert_eq!(agent.budget.arrived.available_permits(), REQUEST_BODIES.max());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_number_of_uploads_that_keep_sending_all_finish_within_the_memory(
        crowd in prop::collection::vec((1..600_usize, uploads(JSON_BYTES_MAX, 128 << 10..256 << 10, 1..500)), 1..4),
    ) {
        run(async |agent| {
            let errors = agent.serve_all(&crowd).await;
            assert!(errors.is_empty(), "{errors:?}");
        });
    }

    #[test]
    fn the_uploads_of_one_caller_all_finish_at_any_pace(
        upload in uploads(VALUE_BYTES_MAX, 8 << 10..256 << 10, 1..29_000),
    ) {
        run(async |agent| {
            let errors = agent.serve_all(&[(STREAMS_MAX, upload)]).await;
            assert!(errors.is_empty(), "{errors:?}");
        });
    }

    #[test]
    fn any_number_of_uploads_that_are_slow_from_their_start_all_finish(
        count in 130..200_usize,
        upload in uploads(JSON_BYTES_MAX, 24 << 10..48 << 10, 3_000..15_000),
    ) {
        run(async |agent| {
            let errors = agent.serve_all(&[(count, Upload { burst_bytes: 0, ..upload })]).await;
            assert!(errors.is_empty(), "{errors:?}");
        });
    }

    #[test]
    fn the_uploads_of_one_caller_never_delay_another(
        upload in uploads(VALUE_BYTES_MAX, 1..256 << 10, 200..29_000),
        bytes in 1..=JSON_BYTES_MAX,
    ) {
        run(async |agent| agent.check_no_delay(&[(STREAMS_MAX, upload)], Duration::from_millis(1), bytes).await);
    }

    #[test]
    fn any_number_of_uploads_that_are_slow_from_their_start_never_delay_another(
        count in 500..1_500_usize,
        upload in uploads(JSON_BYTES_MAX, 16 << 10..FREE_BYTES, 1_000..3_000),
        bytes in 1..=JSON_BYTES_MAX,
    ) {
        let crowd = [(count, Upload { burst_bytes: 0, ..upload })];
        run(async |agent| agent.check_no_delay(&crowd, Duration::ZERO, bytes).await);
    }

    #[test]
    fn any_number_of_uploads_that_stall_delay_another_only_until_each_has_been_reviewed(
        count in 200..800_usize,
        upload in uploads(JSON_BYTES_MAX, 1..100, 1_000..29_000),
        bytes in 1..=JSON_BYTES_MAX,
    ) {
        let upload = Upload { handling_time: Duration::ZERO, ..upload };
        let rounds = count.div_ceil(QUICK_BODIES.max() / upload.bytes) as u32;
        run(async |agent| agent.check_no_delay(&[(count, upload)], QUICK_TIME_MAX * (2 * rounds + 1), bytes).await);
    }
}

#[test]
fn an_upload_that_slows_down_keeps_no_quick_turn_for_long() {
    let stalled = Upload { burst_bytes: VALUE_BYTES_MAX - 1, pause: Duration::from_secs(200), ..QUICK };
    for piece_kib in [1, 17, 40, 50, 100] {
        let pause = Duration::from_millis(990);
        let slowing = Upload { burst_bytes: 2 * FREE_BYTES, piece_bytes: piece_kib << 10, pause, ..QUICK };
        let begin = Duration::from_secs(5) + QUICK_TIME_MAX * QUICK_REVIEWS_MAX as u32;
        run(async |agent| agent.check_no_delay(&[(340, stalled), (68, slowing)], begin, VALUE_BYTES_MAX).await);
    }
}

#[test]
fn only_the_stalled_uploads_that_do_not_fit_are_refused() {
    let stalled = Upload { burst_bytes: VALUE_BYTES_MAX - 1, pause: Duration::from_secs(20), ..QUICK };
    run(async |agent| {
        let errors = agent.serve_all(&[(400, stalled)]).await;
        assert!(errors.iter().all(|error| matches!(error, Error::BodyStalled)), "{errors:?}");
        assert_eq!(errors.len(), 400 - REQUEST_BODIES.max() / (stalled.burst_bytes - FREE_BYTES));
    });
}

#[test]
fn slow_uploads_give_their_turns_back_after_a_flood() {
    let flood = Upload { handling_time: Duration::from_secs(5), ..QUICK };
    let slow = Upload { burst_bytes: FREE_BYTES, pause: Duration::from_secs(2), piece_bytes: 8 << 10, ..QUICK };
    run(async |agent| {
        let errors = agent.serve_all(&[(260, flood), (140, slow)]).await;
        assert!(errors.is_empty(), "{errors:?}");
    });
}
