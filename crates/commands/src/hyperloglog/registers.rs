//! The registers of a HyperLogLog, their two encodings, and the estimate.
//!
//! The hash of an element selects one of 16,384 registers and gives it a *rank*, and a register keeps the highest rank that it
//! has seen. A value has a header of 16 bytes: `HYLL`, the encoding, three unused bytes, and a cached count, little-endian,
//! whose highest bit means that it is outdated. The registers follow in one of two encodings:
//!
//! | encoding | bytes | meaning |
//! |---|---|---|
//! | 0, dense | 12,288 | six bits for each register, from the lowest bit of each byte on |
//! | 1, sparse | `00nnnnnn` | n + 1 empty registers |
//! | | `01nnnnnn nnnnnnnn` | n + 1 empty registers |
//! | | `1rrrrrnn` | n + 1 registers with the rank r + 1 |
//!
//! Sources: Flajolet et al., "HyperLogLog" (2007); for the estimate, Ertl, "New cardinality estimation algorithms for
//! HyperLogLog sketches" (2017), algorithm 6.

use bytes::Bytes;

use crate::error::{Code, Error};

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The rank of a hash whose bits above the index are all zero.
const RANK_MAX: u8 = (u64::BITS - INDEX_BITS) as u8 + 1;

const HEADER_BYTES: usize = 16;
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// In the last byte of the header, it marks the cached count as outdated.
const OUTDATED: u8 = 0x80;

/// Three bytes of the dense encoding hold four registers.
const DENSE_BYTES: usize = REGISTERS / 4 * 3;
/// A value that would be larger or have a higher rank becomes dense, as with the default settings of Redis.
const SPARSE_BYTES_MAX: usize = 3_000;
const SPARSE_RANK_MAX: u8 = 32;

/// Further terms of the two series in the estimate are below the precision of a float.
const SERIES_TERMS: usize = 64;

const NOT_A_HYPERLOGLOG: Error =
    Error::fixed(Code::WrongType, "Key is not a valid HyperLogLog string value.");
const DAMAGED: Error = Error::fixed(Code::InvalidObject, "Corrupted HLL object detected");

/// An encoded HyperLogLog with a valid header. Its registers are validated when they are decoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sketch<'a> {
    header: &'a [u8; HEADER_BYTES],
    body: &'a [u8],
}

impl<'a> Sketch<'a> {
    pub(super) const EMPTY: Sketch<'static> =
        Sketch { header: b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0", body: b"\x7f\xff" };

    pub(super) fn parse(value: &'a [u8]) -> Result<Sketch<'a>, Error> {
        let (header, body) = value.split_first_chunk::<HEADER_BYTES>().ok_or(NOT_A_HYPERLOGLOG)?;
        match (header, body.len()) {
            ([b'H', b'Y', b'L', b'L', SPARSE, ..], _)
            | ([b'H', b'Y', b'L', b'L', DENSE, ..], DENSE_BYTES) => Ok(Sketch { header, body }),
            _ => Err(NOT_A_HYPERLOGLOG),
        }
    }

    /// The value after `elements` were added, or `None` if they change no register.
    pub(super) fn with_elements<'e>(
        self,
        elements: impl Iterator<Item = &'e [u8]>,
    ) -> Result<Option<Bytes>, Error> {
        let mut places = elements.map(place_of).peekable();
        // Few elements change a large HyperLogLog, and the others need not decode it.
        if self.is_dense() {
            let is_known =
                |(index, rank): &(usize, u8)| unpack(self.body.as_chunks().0[index / 4])[index % 4] >= *rank;
            while places.next_if(is_known).is_some() {}
            if places.peek().is_none() {
                return Ok(None);
            }
        }
        let (mut registers, mut has_changed) = (Registers::of(self)?, false);
        for (index, rank) in places {
            has_changed |= rank > registers.ranks[index];
            registers.ranks[index] = rank.max(registers.ranks[index]);
        }
        Ok(has_changed.then(|| registers.encode(self)))
    }

    fn is_dense(self) -> bool {
        self.header[ENCODING_AT] == DENSE
    }
}

/// Decoded registers.
#[derive(Debug)]
pub(super) struct Registers {
    /// None is above [`RANK_MAX`], unless a merge has failed.
    ranks: Vec<u8>,
    /// Whether a dense HyperLogLog was merged into them. They are then never encoded as a sparse one.
    is_dense: bool,
}

impl Registers {
    pub(super) fn new() -> Registers {
        Registers { ranks: vec![0; REGISTERS], is_dense: false }
    }

    pub(super) fn of(sketch: Sketch<'_>) -> Result<Registers, Error> {
        let mut registers = Registers::new();
        registers.merge(sketch).map(|()| registers)
    }

    /// Adds the elements of `sketch`. After an error, the registers must not be used.
    pub(super) fn merge(&mut self, sketch: Sketch<'_>) -> Result<(), Error> {
        self.is_dense |= sketch.is_dense();
        let is_valid =
            if sketch.is_dense() { self.merge_dense(sketch.body) } else { self.merge_sparse(sketch.body) };
        if is_valid { Ok(()) } else { Err(DAMAGED) }
    }

    fn merge_dense(&mut self, body: &[u8]) -> bool {
        for (ranks, packed) in self.ranks.as_chunks_mut::<4>().0.iter_mut().zip(body.as_chunks().0) {
            let others = unpack(*packed);
            *ranks = std::array::from_fn(|at| ranks[at].max(others[at]));
        }
        self.ranks.iter().copied().fold(0, u8::max) <= RANK_MAX
    }

    /// Returns whether the runs in `body` cover each register once.
    fn merge_sparse(&mut self, mut body: &[u8]) -> bool {
        let mut ranks = &mut self.ranks[..];
        loop {
            let (rank, more, rest) = match body {
                [] => return ranks.is_empty(),
                [short @ ..0x40, rest @ ..] => (0, usize::from(*short), rest),
                [high @ 0x40..0x80, low, rest @ ..] => {
                    (0, u16::from_be_bytes([high & 0x3f, *low]).into(), rest)
                }
                [run @ 0x80..=0xff, rest @ ..] => ((run >> 2 & 0x1f) + 1, usize::from(run & 3), rest),
                _ => return false,
            };
            let Some((run, later)) = ranks.split_at_mut_checked(more + 1) else { return false };
            if rank > 0 {
                for old in run {
                    *old = rank.max(*old);
                }
            }
            (ranks, body) = (later, rest);
        }
    }

    /// The value that replaces `old`.
    pub(super) fn encode(&self, old: Sketch<'_>) -> Bytes {
        let sparse = if self.is_dense { None } else { self.encode_sparse() };
        let mut header = *old.header;
        header[ENCODING_AT] = if sparse.is_some() { SPARSE } else { DENSE };
        header[HEADER_BYTES - 1] |= OUTDATED;
        let dense =
            || self.ranks.as_chunks().0.iter().copied().map(pack).collect::<Vec<_>>().into_flattened();
        [&header[..], &sparse.unwrap_or_else(dense)].concat().into()
    }

    fn encode_sparse(&self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        for run in self.ranks.chunk_by(u8::eq) {
            match (run[0], run.len() - 1) {
                (0, more @ ..0x40) => body.push(more as u8),
                (0, more) => body.extend((more as u16 | 0x4000).to_be_bytes()),
                (rank @ ..=SPARSE_RANK_MAX, _) => {
                    body.extend(run.chunks(4).map(|part| 0x80 | (rank - 1) << 2 | (part.len() - 1) as u8));
                }
                _ => return None,
            }
        }
        (HEADER_BYTES + body.len() <= SPARSE_BYTES_MAX).then_some(body)
    }

    /// The number of distinct elements, with a standard error of 0.81 %.
    pub(super) fn estimate(&self) -> i64 {
        let mut counts = [0_u32; RANK_MAX as usize + 1];
        for rank in &self.ranks {
            counts[usize::from(*rank)] += 1;
        }
        let (m, [empty, between @ .., highest]) = (REGISTERS as f64, counts.map(f64::from));
        let z = between.iter().rfold(m * tau(1.0 - highest / m), |z, count| 0.5 * (z + count));
        (m * m / (2.0 * std::f64::consts::LN_2) / (z + m * sigma(empty / m))).round() as i64
    }
}

/// The correction for the share `x` of empty registers: x + Σ x^(2^k) · 2^(k-1) for k ≥ 1.
fn sigma(x: f64) -> f64 {
    if x >= 1.0 {
        return f64::INFINITY;
    }
    let terms =
        std::iter::successors(Some((x * x, 1.0)), |(power, weight)| Some((power * power, weight * 2.0)));
    terms.take(SERIES_TERMS).fold(x, |sum, (power, weight)| sum + power * weight)
}

/// The correction for the share `x` of registers below the highest rank: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3 for k ≥ 1.
fn tau(x: f64) -> f64 {
    let terms =
        std::iter::successors(Some((x.sqrt(), 0.5)), |(root, weight)| Some((root.sqrt(), weight * 0.5)));
    terms.take(SERIES_TERMS).fold(1.0 - x, |sum, (root, weight)| sum - (1.0 - root).powi(2) * weight) / 3.0
}

fn unpack([low, middle, high]: [u8; 3]) -> [u8; 4] {
    let bits = u32::from_le_bytes([low, middle, high, 0]);
    std::array::from_fn(|at| (bits >> (6 * at)) as u8 & 0x3f)
}

fn pack(ranks: [u8; 4]) -> [u8; 3] {
    let [low, middle, high, _] =
        ranks.iter().rfold(0, |bits, rank| bits << 6 | u32::from(*rank)).to_le_bytes();
    [low, middle, high]
}

/// The register that `element` selects, and its rank.
fn place_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur_64a(element);
    (hash as usize % REGISTERS, RANK_MAX.min((hash >> INDEX_BITS).trailing_zeros() as u8 + 1))
}

/// Appleby's `MurmurHash64A`, with the seed that the format prescribes.
fn murmur_64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |bits: u64| bits.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let spread = |bits: u64| bits ^ bits >> 47;
    let (words, rest) = bytes.as_chunks();
    let mut hash = words.iter().fold(SEED ^ multiply(bytes.len() as u64), |hash, word| {
        multiply(hash ^ multiply(spread(multiply(u64::from_le_bytes(*word)))))
    });
    if !rest.is_empty() {
        hash = multiply(hash ^ rest.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte)));
    }
    spread(multiply(spread(hash)))
}
