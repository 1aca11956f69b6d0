//! Client calls that only an operator makes: deleting series, managing silences and giving up on a node.

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::Value;

use super::{Client, escape};

impl Client {
    pub async fn delete_series(&self, api: &str, selector: &str) -> Result<(), String> {
        self.post(api, &format!("/api/v1/admin/tsdb/delete_series?match%5B%5D={}", escape(selector)), None).await
    }

    /// Removes a member even if that costs partitions their quorum.
    pub async fn force_removal(&self, api: &str, node: &str) -> Result<(), String> {
        self.post(api, &format!("/api/v1/admin/cluster/remove?node={node}&force=true"), None).await
    }

    /// Requests a change of the partitions, such as `grow?partitions=8`.
    pub async fn change_partitions(&self, api: &str, change: &str) -> Result<(), String> {
        self.post(api, &format!("/api/v1/admin/cluster/{change}"), None).await
    }

    /// Takes a snapshot and returns its name.
    pub async fn snapshot(&self, api: &str) -> Result<String, String> {
        let request = Request::post(format!("http://{api}/api/v1/admin/tsdb/snapshot")).body(Full::default());
        let (status, text) = self.send(request.expect("a well-formed request")).await.map_err(|it| it.to_string())?;
        let data: Value = super::cluster::data(status, &text)?;
        data["name"].as_str().map(str::to_owned).ok_or_else(|| format!("no name in {data}"))
    }

    pub async fn create_silence(&self, api: &str, silence: &Value) -> Result<(), String> {
        self.post(api, "/api/v2/silences", Some(silence)).await
    }

    pub async fn silences(&self, api: &str) -> Result<Vec<Value>, String> {
        let (status, text) = self.get(api, "/api/v2/silences").await.map_err(|error| error.to_string())?;
        serde_json::from_slice(&text).map_err(|_| format!("{status}: {}", String::from_utf8_lossy(&text).trim()))
    }

    async fn post(&self, api: &str, path: &str, json: Option<&Value>) -> Result<(), String> {
        let request = Request::post(format!("http://{api}{path}"));
        let request = match json {
            Some(json) => request.header("content-type", "application/json").body(Bytes::from(json.to_string()).into()),
            None => request.body(Full::default()),
        };
        let (status, text) = self.send(request.expect("a well-formed request")).await.map_err(|it| it.to_string())?;
        if status.is_success() { Ok(()) } else { Err(format!("{status}: {}", String::from_utf8_lossy(&text).trim())) }
    }
}
