/** Counts the series in memory by their labels. The server counts all of them, and does not take that for a use of their metrics. */
import { postOrPartial } from "../api/partial";

export interface LabelCount {
  name: string;
  /** The number of distinct values, and of the series that have the label. */
  values: number;
  series: number;
  /** The values with the most series. */
  largest: { value: string; series: number }[];
}

/** This route of Mimir has no envelope. */
interface Response {
  labels: { label_name: string; label_values_count: number; series_count: number; cardinality: { label_value: string; series_count: number }[] }[];
  warnings?: string[];
}

const NAMES_PER_REQUEST = 100;

/** Returns the labels with the most values first. Those that no matching series has are left out. */
export async function labelCounts({ selector, names, limit }: { selector: string; names: string[]; limit: number }, signal: AbortSignal) {
  const responses: Response[] = [];
  for (let from = 0; from < names.length; from += NAMES_PER_REQUEST) {
    const parameters = { selector, limit, "label_names[]": names.slice(from, from + NAMES_PER_REQUEST) };
    responses.push(await postOrPartial("cardinality/label_values", parameters, signal) as unknown as Response);
  }

  const labels = responses.flatMap((response) => response.labels).map((label): LabelCount => ({
    name: label.label_name, values: label.label_values_count, series: label.series_count,
    largest: label.cardinality.map((one) => ({ value: one.label_value, series: one.series_count })),
  }));
  return { labels: labels.sort((a, b) => b.values - a.values || a.name.localeCompare(b.name)), warnings: [...new Set(responses.flatMap(({ warnings = [] }) => warnings))] };
}
