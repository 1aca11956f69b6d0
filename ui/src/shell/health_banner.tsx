/** Warns about an unhealthy cluster and links to the cluster page. */
import { usePolled } from "../api/polled";
import { cluster } from "../cluster/api";
import { healthBanner } from "../cluster/health";
import { Note } from "../parts/notes";

const EVERY_MS = 15_000;

export function HealthBanner() {
  const { data: banner } = usePolled(() => cluster().then(healthBanner, healthBanner), EVERY_MS, { pauseWhileHidden: true });
  return banner && <Note kind={banner.kind}>{banner.text} <a href="cluster">View cluster status</a></Note>;
}
