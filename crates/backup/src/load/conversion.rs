//! Restores the values that a serial keyspace can hold, but not write: it has them from the time when it was ordinary.
//!
//! They get into a new keyspace in the same way. It is created as an ordinary one, takes these values, and is converted.

use std::sync::Arc;

use quorate_types::KeyspaceId;
use quorate_wire::{Change, KeyspaceEdit};

use super::survey::Survey;
use super::{Loader, Written, destination, options};
use crate::bulk::{Patience, Writes, entry_of};
use crate::clock::wall_ms;
use crate::damage::Damage;
use crate::error::Error;
use crate::records::{Entry, Records};

impl Loader<'_> {
    /// Whether `entry`, which its serial keyspace refuses, can be written before a conversion.
    pub(super) fn fits_before_conversion(&self, entry: &Entry) -> bool {
        let (theirs, capacity) = (&self.target.specs[&entry.keyspace], &self.target.capacity);
        theirs.is_serial()
            && self.target.creations.contains_key(&entry.keyspace)
            && entry.head().is_none()
            && capacity.can_convert()
            && capacity.too_large(theirs, &entry_of(&entry.key, &entry.values(wall_ms())).values).is_none()
    }

    /// Creates the keyspace that gets the keys of the backup's keyspace `id`, with the values that must precede a conversion.
    pub(super) async fn create(
        &self,
        id: KeyspaceId,
        mut edit: KeyspaceEdit,
        survey: &Survey,
        written: &mut Written,
    ) -> Result<(), Error> {
        let (name, options) = (&self.target.specs[&id].name, options(self.args));
        let creation = |edit| Change::CreateKeyspace { name: name.clone(), edit };
        if survey.before_conversion.iter().all(|(keyspace, _)| *keyspace != id) {
            self.client.change(creation(edit), &options).await?;
            return Ok(());
        }
        // A conversion changes no other setting, and only a serial keyspace has events.
        let (mut conversion, mut events) = (KeyspaceEdit::default(), KeyspaceEdit::default());
        conversion.serial = edit.serial.take();
        events.notify_keyspace_events = edit.notify_keyspace_events.take();
        self.client.change(creation(edit), &options).await?;
        self.write_before_conversion(id, survey, written).await?;
        for edit in [conversion, events].into_iter().filter(|edit| edit.given().count() > 0) {
            self.alter(id, edit).await?;
        }
        Ok(())
    }

    /// Changes the keyspace that gets the keys of the backup's keyspace `id`.
    pub(super) async fn alter(&self, id: KeyspaceId, edit: KeyspaceEdit) -> Result<(), Error> {
        let change = Change::AlterKeyspace { name: self.target.specs[&id].name.clone(), edit };
        let mut patience = Patience::default();
        while let Err(error) = self.client.change(change.clone(), &options(self.args)).await {
            patience.wait(error).await?;
        }
        Ok(())
    }

    async fn write_before_conversion(
        &self,
        id: KeyspaceId,
        survey: &Survey,
        written: &mut Written,
    ) -> Result<(), Error> {
        let only: Vec<_> = self.keyspaces.iter().filter(|spec| spec.id == id).cloned().collect();
        let to = Arc::new(destination(self.client, &self.target.specs[&id], self.args));
        let (mut records, mut writes) =
            (Records::of(&self.sources, &only, Damage::default())?, Writes::default());
        while let Some(entry) = records.next()? {
            let values = entry.values(wall_ms());
            if !values.is_empty() && survey.before_conversion.contains(&(id, entry.key.clone())) {
                writes.start(&to, entry.name(&only), entry_of(&entry.key, &values));
                self.drain(&mut writes, written).await?;
            }
        }
        Ok(())
    }
}
