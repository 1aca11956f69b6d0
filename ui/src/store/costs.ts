/** Object store usage by tenant: storage, requests and traffic. */
import { get } from "../api/client";
import type { Sample } from "./own_metrics";

/** The part of a tenant's data that one retention rule covers. Together, the rules cover all of it. */
export interface RuleUsage {
  tenant: string;
  usage: { bytes: number };
}

/** Reads the indexes of all data files. */
export const usage = () => get<{ rules: RuleUsage[] }>("status/retention").then(({ data }) => data.rules);

export interface Cost {
  /** Empty for cluster-wide objects. */
  tenant: string;
  storedBytes: number;
  reads: number;
  readBytes: number;
  /** All other requests. Providers charge the same for a list request as for a write. */
  writes: number;
  writtenBytes: number;
}

const isRead = (operation = "") => operation.startsWith("get") || operation === "head";

/** Sorts tenants by stored bytes, then by traffic. */
export function costs(samples: Sample[], rules: RuleUsage[]): Cost[] {
  const all = new Map<string, Cost>();
  const of = (tenant = "") => {
    const cost = all.get(tenant) ?? { tenant, storedBytes: 0, reads: 0, readBytes: 0, writes: 0, writtenBytes: 0 };
    all.set(tenant, cost);
    return cost;
  };
  for (const { name, labels: { tenant, operation }, value } of samples) {
    if (name === "pharos_object_store_tenant_operations_total") of(tenant)[isRead(operation) ? "reads" : "writes"] += value;
    if (name === "pharos_object_store_tenant_bytes_total") of(tenant)[isRead(operation) ? "readBytes" : "writtenBytes"] += value;
  }
  for (const rule of rules) of(rule.tenant).storedBytes += rule.usage.bytes;
  const traffic = (cost: Cost) => cost.readBytes + cost.writtenBytes;
  return [...all.values()].sort((a, b) => b.storedBytes - a.storedBytes || traffic(b) - traffic(a) || a.tenant.localeCompare(b.tenant));
}
