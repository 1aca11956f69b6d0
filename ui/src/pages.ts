/**
 * The table of all pages. The server's routes, the navigation links and the titles are derived from it. A section links to its first page.
 * The build runs this file outside a browser, so page modules must access the DOM only inside functions.
 */
import type { ComponentType } from "preact";
import type { Need } from "./access/grants";
import { AlertsPage } from "./alerts/alerts_page";
import { NotificationsPage } from "./alerts/notifications_page";
import { RulesPage } from "./alerts/rules_page";
import { SilencesPage } from "./alerts/silences_page";
import { BacktestPage } from "./backtest/backtest_page";
import { ClusterPage } from "./cluster/cluster_page";
import { QueriesPage } from "./cluster/queries_page";
import { HistoryPage } from "./history/history_page";
import { ManualPage, RunbooksPage } from "./manual/manual_page";
import { CardinalityPage } from "./metrics/cardinality_page";
import { ExplorePage } from "./metrics/explore_page";
import { UsagePage } from "./metrics/usage_page";
import { QueryPage } from "./query/query_page";
import { SqlPage } from "./sql/sql_page";
import { ConfigPage } from "./state/config_page";
import { FlagsPage } from "./state/flags_page";
import { StatusPage } from "./state/status_page";
import { StorePage } from "./store/store_page";
import { DiscoveryPage } from "./targets/discovery_page";
import { KubernetesPage } from "./targets/kubernetes_page";
import { TargetsPage } from "./targets/targets_page";
import { TenantsPage } from "./tenants/tenants_page";

export interface Page {
  path: string;
  title: string;
  section: string;
  needs: Need;
  component: ComponentType;
}

/** Pages that also exist in Prometheus use the same path. */
export const PAGES: [Page, ...Page[]] = [
  { path: "query", title: "PromQL", section: "Query", needs: "series", component: QueryPage },
  { path: "sql", title: "SQL", section: "Query", needs: "series", component: SqlPage },
  { path: "explore", title: "Metrics", section: "Metrics", needs: "series", component: ExplorePage },
  { path: "tsdb-status", title: "Cardinality", section: "Metrics", needs: "tenant", component: CardinalityPage },
  { path: "usage", title: "Usage", section: "Metrics", needs: "tenant", component: UsagePage },
  { path: "tenants", title: "Tenants", section: "Metrics", needs: "tenant or cluster", component: TenantsPage },
  { path: "alerts", title: "Alerts", section: "Alerts", needs: "alerting", component: AlertsPage },
  { path: "rules", title: "Rules", section: "Alerts", needs: "alerting", component: RulesPage },
  { path: "notifications", title: "Notifications", section: "Alerts", needs: "alerting", component: NotificationsPage },
  { path: "silences", title: "Silences", section: "Alerts", needs: "alerting", component: SilencesPage },
  { path: "alert-history", title: "History", section: "Alerts", needs: "series", component: HistoryPage },
  { path: "backtest", title: "Backtest", section: "Alerts", needs: "tenant", component: BacktestPage },
  { path: "runbooks", title: "Runbooks", section: "Alerts", needs: "nothing", component: RunbooksPage },
  { path: "targets", title: "Targets", section: "Targets", needs: "tenant", component: TargetsPage },
  { path: "service-discovery", title: "Discovery", section: "Targets", needs: "tenant", component: DiscoveryPage },
  { path: "kubernetes", title: "Kubernetes", section: "Targets", needs: "tenant or cluster", component: KubernetesPage },
  { path: "cluster", title: "Cluster", section: "Cluster", needs: "cluster", component: ClusterPage },
  { path: "active-queries", title: "Queries", section: "Cluster", needs: "tenant or cluster", component: QueriesPage },
  { path: "store", title: "Store", section: "Cluster", needs: "tenant or cluster", component: StorePage },
  { path: "status", title: "Status", section: "Status", needs: "cluster", component: StatusPage },
  { path: "config", title: "Configuration", section: "Status", needs: "cluster", component: ConfigPage },
  { path: "flags", title: "Flags", section: "Status", needs: "cluster", component: FlagsPage },
  { path: "docs", title: "Manual", section: "Manual", needs: "nothing", component: ManualPage },
];
