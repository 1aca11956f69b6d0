//! Validates the groups of an untrusted client, which may have Mimir's keys.

use pharos_model::scope::parse_tenants;
use pharos_promql::ParserOptions;
use pharos_yaml::decode::Located;

use super::check::check_groups;
use super::file::{self, UploadedGroup};
use super::group::Group;

/// Maximum number of errors that are reported.
const ERRORS_MAX: usize = 10;

pub(crate) fn check(uploaded: Vec<Located<UploadedGroup>>, parser: &ParserOptions) -> Result<Vec<Group>, String> {
    let mut plain = Vec::new();
    let mut additions = Vec::new();
    for Located { value, position } in uploaded {
        let UploadedGroup {
            name,
            interval,
            query_offset,
            limit,
            rules,
            labels,
            source_tenants,
            evaluation_delay,
            is_aligned,
        } = value;

        if query_offset.zip(evaluation_delay).is_some_and(|(offset, delay)| offset.0 != delay.0) {
            return Err(format!("group {name:?}: evaluation_delay is the older name of query_offset, and they differ"));
        }

        let source_tenants = parse_tenants(source_tenants.iter().map(String::as_str))
            .map_err(|error| format!("source_tenants: {error}"))?;
        additions.push((source_tenants, is_aligned.unwrap_or(false)));
        let value =
            file::Group { name, interval, query_offset: query_offset.or(evaluation_delay), limit, rules, labels };
        plain.push(Located { value, position });
    }

    let groups = check_groups(plain, parser).map_err(|errors| errors[..errors.len().min(ERRORS_MAX)].join("; "))?;
    let complete = |(group, (source_tenants, is_aligned))| Group { source_tenants, is_aligned, ..group };
    Ok(groups.into_iter().zip(additions).map(complete).collect())
}
