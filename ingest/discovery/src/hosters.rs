//! Service discovery for hosting providers. Each submodule defines the provider's list endpoints and which response
//! fields become labels.

mod digitalocean;
mod hetzner;
mod ionos;
mod linode;
mod oci;
mod openstack;
mod outscale;
mod ovhcloud;
mod scaleway;
mod stackit;
#[cfg(test)]
mod tests;
mod triton;
mod vultr;

use pharos_config::discovery::{
    DigitalOceanSdConfig, HetznerSdConfig, IonosSdConfig, LinodeSdConfig, OciSdConfig, OpenStackSdConfig,
    OutscaleSdConfig, OvhCloudSdConfig, ScalewaySdConfig, StackitSdConfig, TritonSdConfig, VultrSdConfig,
};

use super::inventory::inventories;

inventories! {
    DigitalOceanDiscovery: DigitalOceanSdConfig, "digitalocean";
    HetznerDiscovery: HetznerSdConfig, "hetzner";
    IonosDiscovery: IonosSdConfig, "ionos";
    LinodeDiscovery: LinodeSdConfig, "linode";
    OciDiscovery: OciSdConfig, "oci";
    OpenStackDiscovery: OpenStackSdConfig, "openstack", tls_config;
    OutscaleDiscovery: OutscaleSdConfig, "outscale";
    OvhCloudDiscovery: OvhCloudSdConfig, "ovhcloud", none;
    ScalewayDiscovery: ScalewaySdConfig, "scaleway";
    StackitDiscovery: StackitSdConfig, "stackit";
    TritonDiscovery: TritonSdConfig, "triton", tls_config;
    VultrDiscovery: VultrSdConfig, "vultr";
}
