//! The object stores: objects in memory, behind requests that take time and can fail.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::network::Link;

const LATENCY_MS_MAX: u64 = 8;
/// While the store is unreliable, one of this many requests or responses is lost, and one is slow.
const UNRELIABLE_ONE_IN: u8 = 12;
const SLOW_LATENCY_MS_MAX: u64 = 2_000;

/// All stores, by URL. Snapshots are stores too.
#[derive(Debug, Default)]
pub(crate) struct Stores {
    by_url: Mutex<BTreeMap<String, Arc<InMemory>>>,
    pub is_down: AtomicBool,
    pub is_unreliable: AtomicBool,
}

impl Stores {
    pub(crate) fn objects(&self, url: &str) -> Arc<InMemory> {
        Arc::clone(self.by_url.lock().entry(url.to_owned()).or_default())
    }

    /// Replaces the store at `to` with a copy of that at `from`.
    pub(crate) fn copy(&self, from: &str, to: &str) {
        let copy = Arc::new(self.objects(from).fork());
        self.by_url.lock().insert(to.to_owned(), copy);
    }

    /// Replaces the store at `to` with one that has each object as it is in the store which `choose` returns for its key.
    pub(crate) async fn mix<'a>(
        &self,
        from: &[&str],
        to: &str,
        mut choose: impl FnMut(&Path) -> &'a str,
    ) -> Result<()> {
        let mixed = InMemory::new();
        let mut keys = BTreeSet::new();
        for url in from {
            keys.extend(self.objects(url).list(None).map_ok(|meta| meta.location).try_collect::<Vec<_>>().await?);
        }
        for key in keys {
            if let Ok(object) = self.objects(choose(&key)).get(&key).await {
                mixed.put(&key, object.bytes().await?.into()).await?;
            }
        }
        self.by_url.lock().insert(to.to_owned(), Arc::new(mixed));
        Ok(())
    }
}

/// One process's connection to a store.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub stores: Arc<Stores>,
    pub objects: Arc<InMemory>,
    pub link: watch::Receiver<Link>,
    pub random: Arc<Mutex<fastrand::Rng>>,
}

impl Client {
    /// Delays a request or a response. A request can take effect although its response is lost.
    async fn transmit(&self) -> Result<()> {
        let is_unreliable = self.stores.is_unreliable.load(Ordering::Relaxed);
        let is_unlucky = || is_unreliable && self.random.lock().u8(..UNRELIABLE_ONE_IN) == 0;
        let latency_ms_max = if is_unlucky() { SLOW_LATENCY_MS_MAX } else { LATENCY_MS_MAX };
        let latency = Duration::from_millis(self.random.lock().u64(..=latency_ms_max));
        sleep(latency).await;
        if self.link.latest() == Link::Dead || self.stores.is_down.load(Ordering::Relaxed) || is_unlucky() {
            return Err(Error::Generic { store: "simulated", source: "the store cannot be reached".into() });
        }
        Ok(())
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated store")
    }
}

#[async_trait]
impl ObjectStore for Client {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.transmit().await?;
        let response = self.objects.put_opts(location, payload, options).await;
        self.transmit().await.and(response)
    }

    async fn put_multipart_opts(&self, location: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        panic!("{location} is larger than any object of the simulation should be")
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.transmit().await?;
        self.objects.get_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let client = self.clone();
        let transmit = move |location| {
            let client = client.clone();
            async move { client.transmit().await.map(|()| location) }
        };
        self.objects.delete_stream(locations.and_then(transmit).boxed())
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let client = self.clone();
        let prefix = prefix.cloned();
        let listing = async move { client.transmit().await.map(|()| client.objects.list(prefix.as_ref())) };
        stream::once(listing).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.transmit().await?;
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.transmit().await?;
        self.objects.copy_opts(from, to, options).await
    }
}
