//! Go's `time.Time` as text (RFC 3339) and in its binary form. Times are in microseconds since 1970.

use jiff::Timestamp;

/// Seconds from the year 1, with which Go begins, to 1970.
const UNIX_EPOCH: i64 = 62_135_596_800;

/// Go's zero time.
pub const ZERO: i64 = -UNIX_EPOCH * 1_000_000;

pub fn parse(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_microsecond)
}

/// Formats a time as RFC 3339 in UTC, without trailing zeros in the fraction. Times are clamped to the years -9999 to
/// 9999.
pub fn format(micros: i64) -> String {
    let micros = micros.clamp(Timestamp::MIN.as_microsecond(), Timestamp::MAX.as_second() * 1_000_000);
    Timestamp::from_microsecond(micros).unwrap_or_default().to_string()
}

/// Decodes version 1 of Go's binary form: seconds, nanoseconds, and the zone, which is ignored since it does not change
/// the instant.
pub fn from_binary(time: &[u8]) -> Option<i64> {
    let [1, seconds @ .., n0, n1, n2, n3, _, _] = time else { return None };
    let seconds = i64::from_be_bytes(seconds.try_into().ok()?);
    let nanos = i64::from(u32::from_be_bytes([*n0, *n1, *n2, *n3]));
    Some(seconds.saturating_sub(UNIX_EPOCH).saturating_mul(1_000_000).saturating_add(nanos / 1_000))
}

/// Encodes Go's binary form in UTC, which Go writes as the zone offset -1.
pub fn to_binary(micros: i64) -> Vec<u8> {
    let seconds = micros.div_euclid(1_000_000) + UNIX_EPOCH;
    let nanos = u32::try_from(micros.rem_euclid(1_000_000) * 1_000).unwrap_or(0);
    [&[1], &seconds.to_be_bytes()[..], &nanos.to_be_bytes(), &[0xff, 0xff]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_gos() {
        assert_eq!(format(ZERO), "0001-01-01T00:00:00Z");
        assert_eq!(to_binary(ZERO), [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]);
        let micros = parse("2020-01-02T04:04:05.120000999+01:00").expect("a time");
        assert_eq!(format(micros), "2020-01-02T03:04:05.12Z");
        assert!(format(i64::MAX).starts_with("9999-") && format(i64::MIN).starts_with("-009999-"));
        assert_eq!(from_binary(&to_binary(micros)), Some(micros));
        assert_eq!([from_binary(&[]), from_binary(&[1; 14]), from_binary(&[2; 15])], [None; 3]);
    }
}
