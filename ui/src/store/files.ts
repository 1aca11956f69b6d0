/** Summarizes a tenant's data files. */
import { get } from "../api/client";

/** The data files of all partitions for one time range. */
export interface Block {
  ulid: string;
  minTime: number;
  maxTime: number;
  stats: { numSamples: number; numSeries: number; numFiles: number; numBytes: number };
  compaction: { level: number };
}

export const blocks = () => get<{ blocks: Block[] }>("status/tsdb/blocks").then(({ data }) => data.blocks);

/** Prometheus counts levels from 1; file names, metrics and `pharos store` count from 0. */
export const levelOf = (block: Block) => block.compaction.level - 1;

export interface Totals {
  files: number;
  samples: number;
  bytes: number;
}

export function totals(all: Block[]): Totals {
  const sum = (name: keyof Block["stats"]) => all.reduce((before, { stats }) => before + stats[name], 0);
  return { files: sum("numFiles"), samples: sum("numSamples"), bytes: sum("numBytes") };
}

export type Stretch = [startMs: number, endMs: number];

/** Returns the time ranges that the blocks cover, oldest first. Adjacent and overlapping ranges are merged. */
export function stretches(all: Block[]): Stretch[] {
  const found: Stretch[] = [];
  for (const { minTime, maxTime } of all.toSorted((a, b) => a.minTime - b.minTime)) {
    const last = found.at(-1);
    if (last && minTime <= last[1]) last[1] = Math.max(last[1], maxTime);
    else found.push([minTime, maxTime]);
  }
  return found;
}

export interface Level extends Totals {
  level: number;
  stretches: Stretch[];
}

/** Returns the levels that have files, lowest first. */
export function levels(all: Block[]): Level[] {
  return [...new Set(all.map(levelOf))].sort((a, b) => a - b).map((level) => {
    const own = all.filter((block) => levelOf(block) === level);
    return { level, ...totals(own), stretches: stretches(own) };
  });
}
