//! The numbers and strings of the RDB format, with the checksum of all that was read.

use std::io::{self, BufRead};

use crc::{CRC_64_REDIS, Crc, Digest, Table};

use crate::entry::invalid;

pub(super) static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

pub(super) struct Input<'a> {
    source: &'a mut dyn BufRead,
    offset: u64,
    digest: Digest<'static, u64, Table<16>>,
}

impl Input<'_> {
    pub(super) fn new(source: &mut dyn BufRead) -> Input<'_> {
        Input { source, offset: 0, digest: CRC.digest() }
    }

    pub(super) fn checksum(&self) -> u64 {
        self.digest.clone().finalize()
    }

    pub(super) fn unexpected(&self, what: &str) -> io::Error {
        let offset = self.offset;
        invalid(format!("it has {what} before byte {offset}, so it is damaged or of a newer Redis than 8.8"))
    }

    fn take(&mut self, mut count: u64, mut receive: impl FnMut(&[u8])) -> io::Result<()> {
        while count > 0 {
            let bytes = self.source.fill_buf()?;
            let taken = count.min(bytes.len() as u64);
            if taken == 0 {
                return Err(invalid(format!(
                    "it ends too early, after {} bytes, so it is incomplete or damaged",
                    self.offset
                )));
            }
            self.digest.update(&bytes[..taken as usize]);
            receive(&bytes[..taken as usize]);
            self.source.consume(taken as usize);
            (count, self.offset) = (count - taken, self.offset + taken);
        }
        Ok(())
    }

    pub(super) fn skip(&mut self, count: u64) -> io::Result<()> {
        self.take(count, |_| {})
    }

    pub(super) fn bytes(&mut self, count: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.take(count, |part| bytes.extend_from_slice(part))?;
        Ok(bytes)
    }

    pub(super) fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (mut array, mut filled) = ([0; N], 0);
        self.take(N as u64, |bytes| {
            array[filled..filled + bytes.len()].copy_from_slice(bytes);
            filled += bytes.len();
        })?;
        Ok(array)
    }

    pub(super) fn byte(&mut self) -> io::Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    /// A number of one, two, five or nine bytes.
    pub(super) fn number(&mut self) -> io::Result<u64> {
        let first = self.byte()?;
        self.number_after(first)
    }

    fn number_after(&mut self, first: u8) -> io::Result<u64> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(self.unexpected("an invalid length")),
        })
    }

    /// A string, which may be stored as an integer or compressed. One that is longer than `bytes_max` is skipped.
    pub(super) fn string(&mut self, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let decimal = |integer: i32| Ok(Some(integer.to_string().into_bytes()));
        let (stored, original) = match self.byte()? {
            0xc0 => return decimal(i8::from_le_bytes(self.array()?).into()),
            0xc1 => return decimal(i16::from_le_bytes(self.array()?).into()),
            0xc2 => return decimal(i32::from_le_bytes(self.array()?)),
            0xc3 => (self.number()?, Some(self.number()?)),
            first => (self.number_after(first)?, None),
        };
        if stored.max(original.unwrap_or(0)) > bytes_max as u64 {
            return self.skip(stored).map(|()| None);
        }
        let bytes = self.bytes(stored)?;
        let Some(original) = original else { return Ok(Some(bytes)) };
        let whole =
            lzf::decompress(&bytes, original as usize).ok().filter(|whole| whole.len() as u64 == original);
        whole.map(Some).ok_or_else(|| self.unexpected("a string that can't be decompressed"))
    }
}
