/** The legend of a graph. Its heading has the labels that all series share. */
import { summary } from "../chart/legend";
import type { Line } from "../chart/lines";
import { many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { withUnit, type Unit } from "../lib/units";
import { SeriesName } from "../parts/series";

const ROWS_MAX = 100;

interface Properties {
  lines: Line[];
  common: Labels;
  unit: Unit | undefined;
  hidden: ReadonlySet<string>;
  onToggle: (line: Line, isOnly: boolean) => void;
}

export function Legend({ lines, common, unit, hidden, onToggle }: Properties) {
  return <div class="legend">
    <table>
      <thead><tr>
        <th>{Object.keys(common).length ? <SeriesName metric={common} /> : "Series"}</th>
        <th class="value">Last</th><th class="value">Min</th><th class="value">Max</th>
      </tr></thead>
      <tbody>{lines.slice(0, ROWS_MAX).map((line) => <tr key={line.name}>
        <td><button type="button" class="mono" aria-pressed={!hidden.has(line.name)} title="Click to show only this series. Ctrl-click to hide it." onClick={(event) => onToggle(line, !event.ctrlKey && !event.metaKey)}>
          <span class="swatch" style={{ background: line.color }} /> {line.shortName}
        </button></td>
        {Object.entries(summary(line.values)).map(([name, value]) => <td key={name} class="value" title={String(value)}>{Number.isNaN(value) ? "–" : withUnit(value, unit)}</td>)}
      </tr>)}</tbody>
    </table>
    {lines.length > ROWS_MAX && <div class="soft">{many(lines.length - ROWS_MAX, "more series", "more series")}</div>}
  </div>;
}
