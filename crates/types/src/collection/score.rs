//! The scores of sorted sets as text.

/// Redis prints whole numbers up to this size as integers.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// Parses a decimal number or `inf`. As in Redis, NaN is refused, and so is a number too large or too small for an `f64`.
pub fn parse_score(text: &[u8]) -> Option<f64> {
    let score: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    let mut mantissa = text.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let is_out_of_range =
        (score.is_infinite() || score == 0.0) && mantissa.any(|byte| matches!(byte, b'1'..=b'9'));
    (!score.is_nan() && !is_out_of_range).then_some(score)
}

/// The fewest digits that parse as `score`, with an exponent where Redis 7.2 prints one.
pub fn score_text(score: f64) -> String {
    if score.is_nan() {
        return "nan".into();
    }
    if score != 0.0 && score.fract() == 0.0 && score.abs() <= INTEGER_MAX {
        return (score as i64).to_string();
    }
    let scientific = format!("{score:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().expect("an exponent is an integer");
    let digits: i32 = mantissa.bytes().map(|byte| i32::from(byte.is_ascii_digit())).sum();
    let last_digit_exponent = exponent + 1 - digits;
    if (-6..=7).contains(&last_digit_exponent) || exponent.abs() < 4 {
        score.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}
