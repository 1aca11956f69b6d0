//! Declares routes, so that the path, the required role and the handlers of each are in one row.
//!
//! Invariants: a route that reaches the router without a row requires the role `operator`. A route that requires the role
//! `operator` or `admin` is an admin route, unless its row says otherwise.

use std::collections::HashMap;

use axum::Router;
use axum::routing::MethodRouter;
use http::Method;
use pharos_auth::{Requirement, Role};

use crate::HttpState;

/// A router, and what each of its routes requires.
#[derive(Default)]
pub(crate) struct RouteTable {
    router: Router<HttpState>,
    permissions: Permissions,
}

/// The permission of each route, by the pattern that the router matches.
#[derive(Debug, Default)]
pub(crate) struct Permissions(HashMap<String, Permission>);

/// What a route requires of its callers. A plain [`Requirement`] applies to all methods.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permission {
    reads: Requirement,
    changes: Requirement,
    pub serves_deleted_tenants: bool,
    /// Whether the route receives samples from senders that retry after a 5xx status, and drop them after a 4xx status.
    pub receives_samples: bool,
    is_open_without_policy: bool,
}

/// Where the routes of rules and alerts are mounted, which decides whose they are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mount {
    /// They serve only the tenant `anonymous`.
    Root,
    /// They serve the tenant of the request.
    Mimir,
}

impl RouteTable {
    pub(crate) fn route(
        mut self,
        path: &str,
        permission: impl Into<Permission>,
        handlers: MethodRouter<HttpState>,
    ) -> Self {
        self.permissions.insert(path.to_owned(), permission.into());
        Self { router: self.router.route(path, handlers), ..self }
    }

    /// Adds the routes of another table below a prefix, which has no trailing slash.
    pub(crate) fn nest(mut self, prefix: &str, nested: Self) -> Self {
        for (path, permission) in nested.permissions.0 {
            // The router matches the root of a nested router at the bare prefix.
            let path = if path == "/" { prefix.to_owned() } else { format!("{prefix}{path}") };
            self.permissions.insert(path, permission);
        }
        Self { router: self.router.nest(prefix, nested.router), ..self }
    }

    /// Adds middleware to the routes that have been declared so far.
    pub(crate) fn layered(self, add: impl FnOnce(Router<HttpState>) -> Router<HttpState>) -> Self {
        Self { router: add(self.router), ..self }
    }

    pub(crate) fn into_parts(self) -> (Router<HttpState>, Permissions) {
        (self.router, self.permissions)
    }
}

impl Permissions {
    /// Returns the permission of a matched route, or of a request that matched none.
    pub(crate) fn of(&self, route: Option<&str>) -> Permission {
        match route {
            Some(route) => self.0.get(route).copied().unwrap_or(Requirement::Operator.into()),
            // The response is a 404 or a redirect.
            None => Requirement::Identity.into(),
        }
    }

    fn insert(&mut self, path: String, permission: Permission) {
        // The router would merge the handlers of both rows, and one permission would silently apply to all of them.
        assert!(!self.0.contains_key(&path), "the route {path} is declared twice");
        self.0.insert(path, permission);
    }
}

impl Permission {
    pub(crate) fn requirement(&self, method: &Method) -> Requirement {
        if matches!(*method, Method::GET | Method::HEAD) { self.reads } else { self.changes }
    }

    /// Returns whether a node with an operator token restricts the route even while it enforces no policy.
    pub(crate) fn is_admin_route(&self, method: &Method) -> bool {
        use Requirement::{Anonymous, Identity, Metrics, Nothing, Operator, Scoped, Tenant, TenantOrOperator, Tenants};

        match self.requirement(method) {
            _ if self.is_open_without_policy => false,
            Operator => true,
            Tenant(role) | Anonymous(role) | TenantOrOperator(role) => matches!(role, Role::Admin | Role::Operator),
            Nothing | Identity | Tenants | Scoped | Metrics => false,
        }
    }
}

impl From<Requirement> for Permission {
    fn from(requirement: Requirement) -> Self {
        by_method(requirement, requirement)
    }
}

/// Requires `reads` for GET and HEAD, and `changes` for all other methods.
pub(crate) fn by_method(reads: Requirement, changes: Requirement) -> Permission {
    Permission { reads, changes, serves_deleted_tenants: false, receives_samples: false, is_open_without_policy: false }
}

/// Exempts a route from the admin routes. It must reveal no secret, and change neither samples nor settings.
pub(crate) fn open_without_policy(permission: impl Into<Permission>) -> Permission {
    Permission { is_open_without_policy: true, ..permission.into() }
}

/// Marks a route of remote write or OTLP.
pub(crate) fn receiver(requirement: Requirement) -> Permission {
    Permission { receives_samples: true, ..requirement.into() }
}

/// Keeps a route open to a tenant that is being deleted.
pub(crate) fn during_deletion(requirement: Requirement) -> Permission {
    Permission { serves_deleted_tenants: true, ..requirement.into() }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use pharos_auth::Requirement::{Identity, Nothing, Operator, Tenant};
    use pharos_auth::Role::{Admin, Read};

    use super::*;

    #[test]
    fn a_nested_route_keeps_its_permission_and_an_undeclared_one_requires_the_operator() {
        let nested = RouteTable::default()
            .route("/", Nothing, get(()))
            .route("/jobs", by_method(Tenant(Read), Tenant(Admin)), get(()).post(()))
            .layered(|router| router.route("/undeclared", get(())));
        let (_, permissions) = RouteTable::default().nest("/prefix", nested).into_parts();
        for (method, route, expected) in [
            (Method::GET, Some("/prefix"), Nothing),
            (Method::HEAD, Some("/prefix/jobs"), Tenant(Read)),
            (Method::POST, Some("/prefix/jobs"), Tenant(Admin)),
            (Method::GET, Some("/prefix/undeclared"), Operator),
            (Method::GET, None, Identity),
        ] {
            assert_eq!(permissions.of(route).requirement(&method), expected, "{method} {route:?}");
            let is_admin_route = matches!(expected, Operator | Tenant(Admin));
            assert_eq!(permissions.of(route).is_admin_route(&method), is_admin_route, "{method} {route:?}");
        }
    }

    #[test]
    #[should_panic(expected = "declared twice")]
    fn a_path_has_only_one_row() {
        RouteTable::default().route("/a", Operator, axum::routing::post(())).route("/a", Nothing, get(()));
    }
}
