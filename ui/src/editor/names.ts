/** Fetches metric and label names for autocompletion. Responses are cached for a minute and shared by all editors on a page. */
import { bestNames } from "../lib/best_names";
import type { PrometheusClient } from "@prometheus-io/codemirror-promql/dist/esm/client/prometheus";
import { labelMatchersToString } from "@prometheus-io/codemirror-promql/dist/esm/parser/matcher";
import type { Matcher } from "@prometheus-io/codemirror-promql/dist/esm/types";

export type Get = <T>(path: string, parameters?: Record<string, string | number | undefined>) => Promise<{ data: T }>;

const KEPT_MS = 60_000;
const VALUES_MAX = 10_000;
/** Only recent series are suggested, because a lookup without a range reads the index of every data file. */
const RECENT_SECONDS = 7 * 24 * 3600;
/** The metadata of a classic histogram or summary is stored under the name without this suffix. */
const SUFFIX = /_(bucket|count|sum|total)$/;

export class Names implements PrometheusClient {
  private readonly kept = new Map<string, { until: number; answer: Promise<unknown> }>();

  constructor(private readonly get: Get) {}

  /** Returns `otherwise` if the request fails, so that autocompletion keeps working. */
  private ask<T>(path: string, parameters: Record<string, string | number | undefined>, otherwise: T, start?: number): Promise<T> {
    const key = `${path} ${JSON.stringify(parameters)}`;
    const known = this.kept.get(key);
    if (known && known.until > Date.now()) return known.answer as Promise<T>;
    const answer = this.get<T>(path, { ...parameters, start }).then(({ data }) => data, () => {
      this.kept.delete(key);
      return otherwise;
    });
    this.kept.set(key, { until: Date.now() + KEPT_MS, answer });
    return answer;
  }

  private lookUp<T>(path: string, parameters: Record<string, string | number | undefined>): Promise<T[]> {
    return this.ask<T[]>(path, parameters, [], Math.floor(Date.now() / 1000) - RECENT_SECONDS);
  }

  async metricNames(prefix = ""): Promise<string[]> {
    return bestNames(await this.lookUp<string>("label/__name__/values", {}), prefix);
  }

  labelNames(metricName?: string): Promise<string[]> {
    return this.lookUp("labels", { "match[]": metricName || undefined });
  }

  labelValues(labelName: string, metricName?: string, matchers: Matcher[] = []): Promise<string[]> {
    const selector = labelMatchersToString(metricName ?? "", matchers, labelName);
    const match = selector === "{}" ? undefined : selector;
    return this.lookUp(`label/${encodeURIComponent(labelName)}/values`, { "match[]": match, limit: VALUES_MAX });
  }

  metricMetadata(): Promise<Record<string, { type: string; help: string }[]>> {
    return this.ask("metadata", {}, {});
  }

  /** Returns the type and help text of a metric. */
  async metricHelp(name: string): Promise<string | undefined> {
    const all = await this.metricMetadata();
    const [found] = all[name] ?? all[name.replace(SUFFIX, "")] ?? [];
    return found && `${found.type}. ${found.help}`;
  }

  async series(metricName: string, matchers: Matcher[] = []): Promise<Map<string, string>[]> {
    const found = await this.lookUp<Record<string, string>>("series", { "match[]": labelMatchersToString(metricName, matchers), limit: VALUES_MAX });
    return found.map((labels) => new Map(Object.entries(labels)));
  }

  flags(): Promise<Record<string, string>> {
    return this.ask("status/flags", {}, {});
  }

  destroy() {}
}
