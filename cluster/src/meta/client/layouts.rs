//! Reads and changes the eras and the tenant registry. Lookups use the local replica, and are linearizable only after
//! [`MetaClient::refresh_layouts`].

use pharos_model::{Layouts, Schedule, TenantId};
use pharos_watch::Latest;
use tokio::sync::watch;

use super::{MetaClient, MetaError};
use crate::meta::command::Command;
use crate::meta::eras::EraChange;
use crate::meta::layouts::{LayoutChange, Registration, RegistryStatus, TenantLayouts};

impl MetaClient {
    pub fn registry_status(&self) -> RegistryStatus {
        self.machine.registry().latest()
    }

    pub fn registry_changes(&self) -> watch::Receiver<RegistryStatus> {
        self.machine.registry().subscribe()
    }

    /// Returns a tenant's registration, and the epoch in which it holds.
    pub fn registration(&self, tenant: &TenantId) -> (Registration, u64) {
        // While the registry is off, writes do not even wait for the lock of the metadata.
        if self.registry_status().epoch == 0 {
            return (Registration::Off, 0);
        }
        self.machine.with_layouts(|layouts, count| (layouts.get(tenant.as_str(), count), layouts.status().epoch))
    }

    pub fn schedule(&self) -> Schedule {
        self.topology().latest().schedule()
    }

    /// Returns a tenant's layouts, or `None` if it is not registered. A reader must then read all partitions.
    pub fn layouts_of(&self, tenant: &TenantId) -> Option<Layouts> {
        match self.registration(tenant).0 {
            Registration::Off => Some(self.schedule().of_wide_tenant(tenant)),
            Registration::Registered(layout) => Some(self.schedule().of_tenant(tenant, layout)),
            Registration::AwaitsCensus | Registration::New => None,
        }
    }

    /// Waits until lookups see every change that was acknowledged before this call.
    pub async fn refresh_layouts(&self) -> Result<(), MetaError> {
        Ok(self.read_barrier().await?)
    }

    /// Copies the whole registry linearizably.
    pub async fn read_layouts(&self) -> Result<TenantLayouts, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.with_layouts(|layouts, _| layouts.clone()))
    }

    /// Applies a change, and waits until lookups see it. Concurrent calls share Raft entries and read indexes.
    pub async fn change_layouts(&self, change: LayoutChange) -> Result<(), MetaError> {
        self.change(Command::ChangeLayouts(change)).await?;
        self.refresh_layouts().await
    }

    /// Applies a change, and waits until lookups see it.
    pub async fn change_eras(&self, change: EraChange) -> Result<(), MetaError> {
        self.change(Command::ChangeEras(change)).await?;
        self.refresh_layouts().await
    }
}
