//! The unit of checksums and compression in a run.
//!
//! ```text
//! crc32 u32 | stored length u32 | length u32 | payload, compressed by LZ4 if the lengths differ
//! ```
//!
//! The checksum also covers the run's id, the bucket and the block's number, so a stale or misplaced block fails.

use bytes::BufMut;
use lz4_flex::block::{CompressTable, compress_into_with_table, decompress_into, get_maximum_output_size};
use quorate_types::{BucketId, mutant};

use crate::error::Damage;
use crate::packed::read_u32;

pub(super) const HEAD_BYTES: usize = 12;
/// LZ4 can't make anything smaller than this part of it.
const RATIO_MAX: usize = 256;
/// The number of a section's index.
pub(super) const INDEX: u32 = u32::MAX;

/// Which block it is.
#[derive(Clone, Copy)]
pub(super) struct BlockId {
    pub run: u64,
    /// `None` for the directory.
    pub bucket: Option<BucketId>,
    pub number: u32,
}

impl BlockId {
    fn crc(self, covered: &[u8]) -> u32 {
        let (keyspace, partition) = self.bucket.map_or((0, u16::MAX), |it| (it.keyspace.0, it.partition.0));
        let mut id = [0; 18];
        let mut out = &mut id[..];
        out.put_u64_le(self.run);
        out.put_u32_le(keyspace);
        out.put_u16_le(partition);
        out.put_u32_le(self.number);
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&id);
        hasher.update(covered);
        hasher.finalize()
    }
}

/// The memory of compression, reused.
pub(super) struct Compressor {
    bytes_min: usize,
    table: CompressTable,
    output: Vec<u8>,
}

impl Compressor {
    /// One for blocks of `bytes_min` and more.
    pub fn new(bytes_min: usize) -> Compressor {
        Compressor { bytes_min, table: CompressTable::default(), output: Vec::new() }
    }

    /// `contents` compressed, if that saves an eighth.
    pub fn compress(&mut self, contents: &[u8]) -> Option<&[u8]> {
        if contents.len() < self.bytes_min {
            return None;
        }
        let room = get_maximum_output_size(contents.len());
        self.output.resize(room.max(self.output.len()), 0);
        let bytes = compress_into_with_table(contents, &mut self.output, &mut self.table).ok()?;
        (bytes < contents.len() - contents.len() / 8).then(|| &self.output[..bytes])
    }
}

/// Appends a block with `contents`.
pub(super) fn write(out: &mut Vec<u8>, id: BlockId, contents: &[u8], compressor: Option<&mut Compressor>) {
    let stored = compressor.and_then(|compressor| compressor.compress(contents)).unwrap_or(contents);
    write_stored(out, id, contents, stored);
}

/// Appends a block with `stored`, which is `contents` or their compressed form.
pub(super) fn write_stored(out: &mut Vec<u8>, id: BlockId, contents: &[u8], stored: &[u8]) {
    let start = out.len();
    out.put_u32_le(0);
    out.put_u32_le(stored.len() as u32);
    out.put_u32_le(u32::try_from(contents.len()).expect("the index of one bucket has less than 4 GiB"));
    out.extend_from_slice(stored);
    let crc = id.crc(&out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// The size of the block with this `head`, which is not checked yet.
pub(super) fn stored_bytes(head: &[u8]) -> Option<u64> {
    head.get(..HEAD_BYTES).map(|head| HEAD_BYTES as u64 + u64::from(read_u32(&head[4..])))
}

/// Takes the first block off `rest`, and appends its contents.
pub(super) fn take(rest: &mut &[u8], id: BlockId, out: &mut Vec<u8>) -> Result<(), Damage> {
    let head = rest.get(..HEAD_BYTES).ok_or(Damage::Fields)?;
    let (mut crc, stored_bytes, bytes) =
        (read_u32(head), read_u32(&head[4..]), read_u32(&head[8..]) as usize);
    let block = rest.split_off(..HEAD_BYTES + stored_bytes as usize);
    let block = block.ok_or(Damage::Length { bytes: u64::from(stored_bytes) })?;
    mutant!(RunNotChecked => crc = id.crc(&block[4..]));
    if id.crc(&block[4..]) != crc {
        return Err(Damage::Checksum);
    }
    let (stored, start) = (&block[HEAD_BYTES..], out.len());
    if stored.len() == bytes {
        out.extend_from_slice(stored);
        return Ok(());
    }
    if bytes / RATIO_MAX > stored.len() {
        return Err(Damage::Length { bytes: bytes as u64 });
    }
    out.resize(start + bytes, 0);
    match decompress_into(stored, &mut out[start..]) {
        Ok(written) if written == bytes => Ok(()),
        _ => Err(Damage::Fields),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: BlockId = BlockId { run: 7, bucket: None, number: 1 };

    fn block(contents: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        write(&mut out, ID, contents, Some(&mut Compressor::new(0)));
        let mut read = Vec::new();
        assert_eq!((take(&mut &out[..], ID, &mut read), &read[..]), (Ok(()), contents));
        out
    }

    #[test]
    fn compression_is_kept_only_where_it_saves() {
        assert!(block(&vec![7; 8 << 20]).len() < 40_000);
        let noise: Vec<u8> =
            (0..512u64).flat_map(|i| quorate_types::value_hash(&i.to_le_bytes()).to_le_bytes()).collect();
        assert_eq!(block(&noise)[HEAD_BYTES..], noise);
        assert_eq!(block(&[]).len(), HEAD_BYTES);
    }

    #[test]
    fn invalid_compressed_bytes_with_a_correct_checksum_are_damage() {
        let copy_from_before_the_start = &[0x14, b'a', 9, 0, 0];
        let (copy_beyond_the_end, missing_literals) = (&[0x1f, b'a', 1, 0, 200, 0], &[0xf0, 5, b'a']);
        for stored in [&copy_from_before_the_start[..], copy_beyond_the_end, missing_literals] {
            let covered = [&(stored.len() as u32).to_le_bytes(), &20_u32.to_le_bytes(), stored].concat();
            let block = [&ID.crc(&covered).to_le_bytes(), &covered[..]].concat();
            assert_eq!(
                take(&mut &block[..], ID, &mut b"earlier blocks".to_vec()),
                Err(Damage::Fields),
                "{stored:?}"
            );
        }
    }

    #[test]
    fn a_flipped_bit_or_another_place_fails() {
        let good = block(&[7; 300]);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(take(&mut &bad[..], ID, &mut Vec::new()).is_err(), "bit {bit}");
        }
        for other in [BlockId { run: 8, ..ID }, BlockId { number: 0, ..ID }] {
            assert_eq!(take(&mut &good[..], other, &mut Vec::new()), Err(Damage::Checksum));
        }
    }
}
