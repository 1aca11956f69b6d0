//! The routes of the ruler's configuration API, which clients expect below several prefixes.

use axum::routing::get;
use pharos_auth::Requirement::Tenant;
use pharos_auth::Role::{Admin, Read};

use super::rule_groups as groups;
use crate::route_table::{RouteTable, by_method};

pub(super) fn routes() -> RouteTable {
    let read_or_admin = by_method(Tenant(Read), Tenant(Admin));
    RouteTable::default()
        .route("/rules", read_or_admin, get(groups::all))
        .route("/rules/{namespace}", read_or_admin, get(groups::list).post(groups::set).delete(groups::clear))
        .route("/rules/{namespace}/{group}", read_or_admin, get(groups::show).delete(groups::remove))
}
