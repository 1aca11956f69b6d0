/** Warns about an unhealthy cluster and links to the cluster page. */
import { useMemo } from "preact/hooks";
import { may } from "../access/session";
import { usePolled } from "../api/polled";
import { cluster } from "../cluster/api";
import { healthBanner } from "../cluster/health";
import type { Problem } from "../cluster/problems";
import { Note } from "../parts/notes";

const EVERY_MS = 15_000;

/** Polls the cluster status for the banner and for the names of the nodes. */
export function useHealth() {
  const { data: status } = usePolled(async () => (may("operator") ? cluster().catch((error: Error) => error) : undefined), EVERY_MS, { pauseWhileHidden: true });
  return useMemo(() => ({ banner: status && healthBanner(status), nodes: status instanceof Error ? [] : status?.nodes ?? [] }), [status]);
}

export function HealthBanner({ kind, text }: Problem) {
  return <Note kind={kind}>{text} <a href="cluster">View cluster status</a></Note>;
}
