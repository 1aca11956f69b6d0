/**
 * The table of all pages. The server's routes, the navigation links and the titles are derived from it. A section links to its first page.
 * The build runs this file outside a browser, so page modules must access the DOM only inside functions.
 */
import type { ComponentType } from "preact";
import { AlertsPage } from "./alerts/alerts_page";
import { NotificationsPage } from "./alerts/notifications_page";
import { RulesPage } from "./alerts/rules_page";
import { SilencesPage } from "./alerts/silences_page";
import { ClusterPage } from "./cluster/cluster_page";
import { QueriesPage } from "./cluster/queries_page";
import { CardinalityPage } from "./metrics/cardinality_page";
import { ExplorePage } from "./metrics/explore_page";
import { QueryPage } from "./query/query_page";
import { RunbooksPage } from "./runbooks/runbooks_page";
import { ConfigPage } from "./state/config_page";
import { FlagsPage } from "./state/flags_page";
import { StatusPage } from "./state/status_page";
import { StorePage } from "./store/store_page";
import { DiscoveryPage } from "./targets/discovery_page";
import { TargetsPage } from "./targets/targets_page";

export interface Page {
  path: string;
  title: string;
  section: string;
  component: ComponentType;
}

/** Pages that also exist in Prometheus use the same path. */
export const PAGES: [Page, ...Page[]] = [
  { path: "query", title: "Query", section: "Query", component: QueryPage },
  { path: "explore", title: "Metrics", section: "Metrics", component: ExplorePage },
  { path: "tsdb-status", title: "Cardinality", section: "Metrics", component: CardinalityPage },
  { path: "alerts", title: "Alerts", section: "Alerts", component: AlertsPage },
  { path: "rules", title: "Rules", section: "Alerts", component: RulesPage },
  { path: "notifications", title: "Notifications", section: "Alerts", component: NotificationsPage },
  { path: "silences", title: "Silences", section: "Alerts", component: SilencesPage },
  { path: "runbooks", title: "Runbooks", section: "Alerts", component: RunbooksPage },
  { path: "targets", title: "Targets", section: "Targets", component: TargetsPage },
  { path: "service-discovery", title: "Discovery", section: "Targets", component: DiscoveryPage },
  { path: "cluster", title: "Cluster", section: "Cluster", component: ClusterPage },
  { path: "active-queries", title: "Queries", section: "Cluster", component: QueriesPage },
  { path: "store", title: "Store", section: "Cluster", component: StorePage },
  { path: "status", title: "Status", section: "Status", component: StatusPage },
  { path: "config", title: "Configuration", section: "Status", component: ConfigPage },
  { path: "flags", title: "Flags", section: "Status", component: FlagsPage },
];
