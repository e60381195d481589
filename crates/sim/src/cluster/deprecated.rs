//! Old names, for programs written against earlier versions.

#![allow(missing_docs)]

use quorate_transport::memory::LinkFaults;
use quorate_types::Mono;
use quorate_types::failpoints::Point;

use super::{ClientResponse, Cluster, DiskImage, ReadRepairPolicy, Timeout, WriteResult};
use crate::history::HintCounts;
use crate::kernel::TraceEvent;
use crate::observe::MessageEvent;

macro_rules! renamed_types {
    ($($old:ident = $new:ident;)*) => {
        $(#[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub type $old = $new;)*
    };
}

renamed_types! {
    Heard = ClientResponse;
    Late = Timeout;
    Put = WriteResult;
    Repair = ReadRepairPolicy;
}

macro_rules! renamed_methods {
    ($($old:ident = $new:ident($this:ty $(, $arg:ident: $type:ty)*) $(-> $result:ty)?;)*) => {
        $(#[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub fn $old(self: $this $(, $arg: $type)*) $(-> $result)? {
            self.$new($($arg),*)
        })*
    };
}

impl Cluster {
    renamed_methods! {
        forget_disk_faults = clear_disk_faults(&mut Self, k: usize);
        hint_ledger = hint_counts(&Self, k: usize, at_ns: u64) -> Option<HintCounts>;
        keep_sights = record_events(&mut Self);
        life = incarnation(&Self, k: usize) -> u64;
        lose_power_if_dark = restore_power(&mut Self, k: usize) -> bool;
        lost_its_tail = has_lost_records(&Self, k: usize) -> bool;
        passed = point_count(&Self, k: usize, point: Point) -> u64;
        put_disk_back = restore_disk(&mut Self, k: usize, image: &DiskImage);
        rot_disk = flip_bits(&mut Self, k: usize, bits: u64) -> usize;
        run_until_news = run_until_event(&mut Self, until: Mono);
        set_room = set_free_space(&mut Self, k: usize, bytes: Option<u64>);
        set_weather = set_all_links(&mut Self, faults: LinkFaults);
        take_dark = take_power_losses(&mut Self) -> Vec<usize>;
        take_fall = take_crash_point(&mut Self, k: usize) -> Option<Point>;
        take_heard = take_responses(&mut Self) -> Vec<ClientResponse>;
        take_sights = take_events(&mut Self) -> (Vec<TraceEvent>, Vec<MessageEvent>);
        unite = heal_partition(&mut Self, left: &[usize], right: &[usize]);
    }
}
