/** Warns about an unhealthy cluster and links to the cluster page. */
import { useMemo } from "preact/hooks";
import { may } from "../access/session";
import { silenceObstacle } from "../alerts/silence_obstacle";
import { usePolled } from "../api/polled";
import { cluster } from "../cluster/api";
import { healthBanner } from "../cluster/health";
import type { Problem } from "../cluster/problems";
import { Note } from "../parts/notes";

const EVERY_MS = 15_000;

/** Polls the cluster status for the banner, the names of the nodes and the buttons of silences. */
export function useHealth() {
  const { data: status } = usePolled(async () => (may("operator") ? cluster().catch((error: Error) => error) : undefined), EVERY_MS, { pauseWhileHidden: true });
  return useMemo(() => {
    const loaded = status instanceof Error ? undefined : status;
    return { banner: status && healthBanner(status), nodes: loaded?.nodes ?? [], silenceObstacle: loaded && silenceObstacle(loaded) };
  }, [status]);
}

export function HealthBanner({ kind, text }: Problem) {
  return <Note kind={kind}>{text} <a href="cluster">View cluster status</a></Note>;
}
