//! A whole rule file from an untrusted client.

use pharos_promql::ParserOptions;
use pharos_yaml::check_expansion;
use pharos_yaml::decode::{Dialect, UnknownKeys, decode};

use super::file::{self, NamespacedFile};
use super::group::Group;
use super::uploaded_group;

/// Maximum size of a file once YAML aliases are replaced, and of the groups' labels once they are copied to each rule.
const EXPANDED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub struct UploadedFile {
    /// The namespace that a file for mimirtool names.
    pub namespace: Option<String>,
    pub groups: Vec<Group>,
}

pub fn read(text: &str, parser: &ParserOptions) -> Result<UploadedFile, String> {
    check_expansion(text, EXPANDED_BYTES_MAX)?;
    let (NamespacedFile { namespace, groups }, has_more) = decode(text, Dialect::V3, UnknownKeys::Rejected)?;
    if has_more {
        return Err("the file has more than one YAML document".to_owned());
    }
    if groups.iter().map(|group| copied_bytes(&group.value)).sum::<usize>() > EXPANDED_BYTES_MAX {
        return Err(format!(
            "the groups' names and labels take more than {EXPANDED_BYTES_MAX} bytes in all their rules"
        ));
    }
    if groups.iter().any(|group| !group.value.source_tenants.is_empty()) {
        return Err("a group with source_tenants cannot be backtested or backfilled".to_owned());
    }
    let groups = uploaded_group::check(groups, parser)?;
    Ok(UploadedFile { namespace: Some(namespace).filter(|name| !name.is_empty()), groups })
}

fn copied_bytes(group: &file::UploadedGroup) -> usize {
    let labels = group.labels.iter().map(|(name, value)| size_of::<[String; 2]>() + name.len() + value.len());
    (group.name.len() + labels.sum::<usize>()) * group.rules.len()
}
