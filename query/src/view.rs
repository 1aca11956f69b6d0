//! Views: read-only tenants whose series come from several sources, each of which adds its name as a label.

mod split;
