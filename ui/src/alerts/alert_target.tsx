/** The target that an alert is about, with its current state and error. */
import { usePolled } from "../api/polled";
import { selector } from "../lib/series";
import { ago } from "../lib/time";
import { targets } from "../targets/api";
import { HealthPill, ScrapeError } from "../targets/health";

const EVERY_MS = 10_000;
const SHOWN_MAX = 3;

/** Shows nothing for series that are pushed, because they have no target. */
export function AlertTarget({ job, instance }: { job: string | undefined; instance: string }) {
  const filter = selector({ ...(job && { job }), instance });
  const { data, error } = usePolled(() => targets("active", filter), EVERY_MS, { pauseWhileHidden: true });
  const address = `targets?${new URLSearchParams({ filter })}`;
  const found = data?.activeTargets.slice(0, SHOWN_MAX) ?? [];

  if (error || (!found.length && data?.warnings.length)) return <div class="soft">The state of its <a href={address}>target</a> is not known.</div>;
  return <>{found.map((target) => <div key={`${target.scrapePool} ${target.scrapeUrl}`}>
    <span class="soft">Target</span> <a class="mono annotation" href={address}>{target.scrapeUrl}</a> <HealthPill target={target} />{" "}
    <span class="soft">last scraped {ago(target.lastScrape)}</span>
    <ScrapeError target={target} />
  </div>)}</>;
}
