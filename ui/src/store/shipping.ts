/** How far the object store is behind the samples that the cluster has acknowledged. */
import { get } from "../api/client";
import { formatDuration } from "../lib/duration";
import { many } from "../lib/numbers";

export interface Shipping {
  /** 0 if the WAL is not shipped. */
  interval_seconds: number;
  unshipped_age_seconds: number;
  partitions: { partition: number; leader: string; unshipped_age_seconds: number; error?: string }[];
  /** The nodes and partitions that did not report. */
  warnings: string[];
}

export const shipping = () => get<Omit<Shipping, "warnings">>("status/shipping").then(({ data, warnings = [] }): Shipping => ({ ...data, warnings }));

export function shippingFields({ interval_seconds, unshipped_age_seconds, warnings }: Shipping): Record<string, string> {
  const age = unshipped_age_seconds > 0 && `${formatDuration(Math.ceil(unshipped_age_seconds))} old`;
  return {
    "Oldest sample that is only on the nodes' disks": warnings.length ? (age ? `at least ${age}` : "unknown") : age || "none",
    "WAL shipping": interval_seconds > 0 ? `every ${formatDuration(interval_seconds)}` : "off, so samples reach the object store only when they are sealed",
  };
}

export function shippingWarnings({ partitions, warnings }: Shipping): string[] {
  const failing = partitions.filter(({ error }) => error !== undefined);
  const [first] = failing;
  if (!first) return warnings;
  return [`WAL shipping is failing for ${many(failing.length, "partition")}. Partition ${first.partition} on node ${first.leader}: ${first.error}`, ...warnings];
}
