//! Numbers that are written with a unit, as in configurations and requests.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// `text` = decimal number and unit, without a space, in the smallest unit; `None` when it is not, or too large. `units`:
/// each name with its factor.
pub fn number_with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at(digits);
    let factor = units.iter().find(|(name, _)| *name == unit)?.1;
    number.parse::<u64>().ok()?.checked_mul(factor)
}

const SIZE_UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

/// What a valid size looks like, for error texts.
pub const SIZE_EXPECTED: &str = "a size like \"64MiB\" (units B, KiB, MiB, GiB, TiB)";

/// The bytes of a size such as `64MiB`; `None` if it is invalid.
pub fn size_from_text(text: &str) -> Option<u64> {
    let (number, unit) = text.trim().split_at(text.trim().find(|c: char| !c.is_ascii_digit())?);
    number_with_unit(&format!("{number}{}", unit.trim_start()), &SIZE_UNITS)
}

/// A size in the largest unit that it is a multiple of.
pub fn size_to_text(bytes: u64) -> String {
    let unit = SIZE_UNITS.iter().find(|(_, factor)| bytes != 0 && bytes.is_multiple_of(*factor));
    unit.map_or_else(|| "0B".to_owned(), |(unit, factor)| format!("{}{unit}", bytes / factor))
}

/// A number of bytes, written with a binary unit: `"4KiB"`, `"256MiB"`, `"1GiB"`, `"100B"`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Parses a size: a number and one of B, KiB, MiB, GiB, TiB. `None`: it is invalid.
    pub fn from_text(text: &str) -> Option<ByteSize> {
        size_from_text(text).map(ByteSize)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&size_to_text(self.0))
    }
}

/// As a flag or a parameter has it, where 0 needs no unit.
impl FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<ByteSize, String> {
        let size = ByteSize::from_text(text).or((text == "0").then_some(ByteSize(0)));
        size.ok_or_else(|| format!("it must be {SIZE_EXPECTED}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_one_of_the_units_and_fits() {
        let units = [("s", 1_000), ("ms", 1)];
        assert_eq!(number_with_unit("30s", &units), Some(30_000));
        assert_eq!(number_with_unit("200ms", &units), Some(200));
        for bad in ["", "30", "s", "-1s", "1.5s", "30 s", "30h", "18446744073709551615s"] {
            assert_eq!(number_with_unit(bad, &units), None, "{bad}");
        }
    }
}
