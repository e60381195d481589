//! The entries `[[keyspace]]`. Their keys are the rows of [`keyspace_settings`], and two that a topology lacks.

use quorate_types::{
    ByteSize, Compression, ConflictPolicy, Copies, DefaultTtl, Evict, Home, KeyspaceId, KeyspacePolicy,
    Level, Notifications, ReadRepairPolicy, keyspace_settings,
};
use quorate_wire::KeyspaceSpec;

use super::section::section;
use super::table;

macro_rules! entry {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident $(as $key:literal)?: $Type:ty = $default:expr $(, $min:expr => $max:expr)?;
        flag $flag:tt $(protocol $protocol:literal)?
    )+) => {
        section! {
            /// A set of keys with its own replication. Requests without a keyspace use `default`. A new or edited entry
            /// changes the cluster at the next start of any node; only `kvctl keyspace drop` deletes a keyspace.
            pub struct KeyspaceConfig = keyspace {
                /// Name of the keyspace.
                name: String = "default".to_owned();
                $($(#[doc = $doc])+ $field $(as $key)?: $Type = $default $(, $min => $max)?;)+
                /// How this node compresses its values on disk, from its next start on. Blocks that would not shrink
                /// stay as they are.
                compression: table::Compression = table::Compression::Lz4;
            }
        }

        impl KeyspaceConfig {
            fn policy(&self) -> KeyspacePolicy {
                KeyspacePolicy { $($field: self.$field.clone(),)+ }
            }
        }
    };
}

keyspace_settings!(entry);

impl KeyspaceConfig {
    /// The keyspace's number: a hash of its name.
    pub fn number(&self) -> KeyspaceId {
        KeyspaceId::of_name(&self.name)
    }

    /// The settings on which the cluster agrees.
    pub(super) fn spec(&self) -> KeyspaceSpec {
        let mut spec = KeyspaceSpec::new(&self.name, self.policy());
        spec.set_copies(spec.copies());
        spec
    }
}
