//! RocksDB through its C interface: the crate `rocksdb` would compile the library or need libclang.
//!
//! Defaults, but LZ4, a Bloom filter of 10 bits and dynamic level sizes. The memory is its block cache; scans don't fill it.
#![expect(unsafe_code, reason = "calls into a C library")]

use std::ffi::{CStr, CString, c_char, c_void};
use std::path::Path;
use std::ptr::null_mut;
use std::slice::from_raw_parts;

use anyhow::{Result, bail};

use super::{Engine, Found, Visit};
use crate::records::{KEY_BYTES, Pair};

type Handle = *mut c_void;
type ErrorOut = *mut *mut c_char;

#[link(name = "rocksdb")]
unsafe extern "C" {
    safe fn rocksdb_options_create() -> Handle;
    safe fn rocksdb_readoptions_create() -> Handle;
    safe fn rocksdb_writeoptions_create() -> Handle;
    safe fn rocksdb_writebatch_create() -> Handle;
    fn rocksdb_get_options_from_string(base: Handle, text: *const c_char, new: Handle, error: ErrorOut);
    fn rocksdb_readoptions_set_fill_cache(options: Handle, fill: u8);
    fn rocksdb_writeoptions_set_sync(options: Handle, sync: u8);
    fn rocksdb_open(options: Handle, path: *const c_char, error: ErrorOut) -> Handle;
    fn rocksdb_writebatch_clear(batch: Handle);
    fn rocksdb_writebatch_put(
        batch: Handle,
        key: *const u8,
        key_bytes: usize,
        value: *const u8,
        value_bytes: usize,
    );
    fn rocksdb_write(db: Handle, options: Handle, batch: Handle, error: ErrorOut);
    fn rocksdb_get_pinned(
        db: Handle,
        options: Handle,
        key: *const u8,
        bytes: usize,
        error: ErrorOut,
    ) -> Handle;
    fn rocksdb_pinnableslice_value(slice: Handle, bytes: *mut usize) -> *const u8;
    fn rocksdb_pinnableslice_destroy(slice: Handle);
    fn rocksdb_create_iterator(db: Handle, options: Handle) -> Handle;
    fn rocksdb_iter_seek_to_first(iterator: Handle);
    fn rocksdb_iter_valid(iterator: Handle) -> u8;
    fn rocksdb_iter_next(iterator: Handle);
    fn rocksdb_iter_key(iterator: Handle, bytes: *mut usize) -> *const u8;
    fn rocksdb_iter_value(iterator: Handle, bytes: *mut usize) -> *const u8;
    fn rocksdb_iter_get_error(iterator: Handle, error: ErrorOut);
    fn rocksdb_iter_destroy(iterator: Handle);
}

/// The handles are never freed, so they are always valid: the process ends by SIGKILL.
pub struct RocksDb {
    db: Handle,
    reading: Handle,
    scanning: Handle,
    writing: Handle,
    batch: Handle,
}

impl RocksDb {
    pub fn open(dir: &Path, memory_bytes: u64) -> Result<Self> {
        let text = CString::new(format!(
            "create_if_missing=true;compression=kLZ4Compression;level_compaction_dynamic_level_bytes=true;\
             block_based_table_factory={{block_cache={memory_bytes};filter_policy=bloomfilter:10:false}}"
        ))?;
        let path = CString::new(dir.as_os_str().as_encoded_bytes())?;
        let (base, options) = (rocksdb_options_create(), rocksdb_options_create());
        let (scanning, writing) = (rocksdb_readoptions_create(), rocksdb_writeoptions_create());
        // SAFETY: the handles are new, and the strings outlive the calls.
        let db = unsafe {
            rocksdb_readoptions_set_fill_cache(scanning, 0);
            rocksdb_writeoptions_set_sync(writing, 1);
            checked(|error| rocksdb_get_options_from_string(base, text.as_ptr(), options, error))?;
            checked(|error| rocksdb_open(options, path.as_ptr(), error))?
        };
        Ok(Self {
            db,
            reading: rocksdb_readoptions_create(),
            scanning,
            writing,
            batch: rocksdb_writebatch_create(),
        })
    }
}

impl Engine for RocksDb {
    fn write(&mut self, batch: &[Pair]) -> Result<()> {
        // SAFETY: the handles are valid; keys and values are copied.
        unsafe {
            rocksdb_writebatch_clear(self.batch);
            for (key, value) in batch {
                rocksdb_writebatch_put(self.batch, key.as_ptr(), key.len(), value.as_ptr(), value.len());
            }
            checked(|error| rocksdb_write(self.db, self.writing, self.batch, error))
        }
    }

    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()> {
        for (at, key) in keys.iter().enumerate() {
            // SAFETY: the handles are valid; the value is used only until its slice is destroyed.
            unsafe {
                let slice = checked(|error| {
                    rocksdb_get_pinned(self.db, self.reading, key.as_ptr(), key.len(), error)
                })?;
                if !slice.is_null() {
                    let result = found(at, bytes(slice, rocksdb_pinnableslice_value));
                    rocksdb_pinnableslice_destroy(slice);
                    result?;
                }
            }
        }
        Ok(())
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        // SAFETY: the handles are valid; key and value are used only until the iterator moves.
        unsafe {
            let iterator = rocksdb_create_iterator(self.db, self.scanning);
            rocksdb_iter_seek_to_first(iterator);
            while rocksdb_iter_valid(iterator) != 0 {
                visit(bytes(iterator, rocksdb_iter_key), bytes(iterator, rocksdb_iter_value))?;
                rocksdb_iter_next(iterator);
            }
            let result = checked(|error| rocksdb_iter_get_error(iterator, error));
            rocksdb_iter_destroy(iterator);
            result
        }
    }
}

/// The bytes that `view` shows of `handle`.
///
/// # Safety
/// `handle` must suit `view`, and stay unchanged for `'a`.
unsafe fn bytes<'a>(handle: Handle, view: unsafe extern "C" fn(Handle, *mut usize) -> *const u8) -> &'a [u8] {
    let mut count = 0;
    // SAFETY: `view` returns a pointer to as many bytes as it stores in `count`.
    unsafe {
        let start = view(handle, &raw mut count);
        from_raw_parts(start, count)
    }
}

/// The result of `call`, unless it stores an error.
///
/// # Safety
/// What `call` stores must be a C string.
unsafe fn checked<T>(call: impl FnOnce(ErrorOut) -> T) -> Result<T> {
    let mut error = null_mut();
    let result = call(&raw mut error);
    if !error.is_null() {
        // SAFETY: see above.
        bail!("RocksDB: {}", unsafe { CStr::from_ptr(error) }.to_string_lossy());
    }
    Ok(result)
}
