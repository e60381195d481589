//! The contenders of each benchmark.

use crate::contender::Contender;

mod fjall;
mod okaywal;
mod open_wal;
mod ours;
mod plain;
mod wal_db;
mod walogs;

pub use self::fjall::Fjall;
pub use self::okaywal::OkayWal;
pub use self::open_wal::{OpenWal, OpenWalQueue};
pub use self::ours::{OURS, Ours};
pub use self::plain::{BARE, NAIVE, Plain};
pub use self::wal_db::WalDb;
pub use self::walogs::Walogs;

/// Contenders in the order in which they are printed.
pub type Contenders = Vec<Box<dyn Contender>>;

/// Every adapter there is.
pub fn all_contenders() -> Contenders {
    let mut field = durable();
    field.push(Box::new(Ours::reading_ahead()));
    field.push(Box::new(WalDb::strict()));
    field
}

/// For the corruption test.
pub fn damaged() -> Contenders {
    vec![
        Box::new(Ours::plain()),
        Box::new(WalDb::file()),
        Box::new(WalDb::strict()),
        Box::new(OpenWal),
        Box::new(Walogs),
        Box::new(OkayWal),
        Box::new(Fjall),
    ]
}

/// For durable appends.
pub fn durable() -> Contenders {
    vec![
        Box::new(Ours::plain()),
        Box::new(Plain::bare()),
        Box::new(Plain::naive()),
        Box::new(OkayWal),
        Box::new(WalDb::file()),
        Box::new(WalDb::segmented()),
        Box::new(OpenWal),
        Box::new(OpenWalQueue),
        Box::new(Walogs),
        Box::new(Fjall),
    ]
}

/// For buffered appends: one configuration of each log.
pub fn buffered() -> Contenders {
    vec![
        Box::new(Ours::plain()),
        Box::new(Plain::bare()),
        Box::new(OkayWal),
        Box::new(WalDb::file()),
        Box::new(OpenWal),
        Box::new(Walogs),
        Box::new(Fjall),
    ]
}

/// For replay: one configuration of each log, and both of ours.
pub fn replayed() -> Contenders {
    let mut field = buffered();
    field.insert(1, Box::new(Ours::reading_ahead()));
    field
}

/// The contender of that name.
pub fn named(name: &str) -> Option<Box<dyn Contender>> {
    all_contenders().into_iter().find(|contender| contender.name() == name)
}
