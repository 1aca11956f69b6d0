/** Links to the backtest of a loaded alerting rule. */
import type { Group, Rule } from "../alerts/api";
import { backtestAddress } from "./api";

export function BacktestLink({ group, rule }: { group: Group; rule: Rule }) {
  return <a class="button" title="Show when this rule would have fired" href={backtestAddress({ file: group.file, group: group.name, rule: rule.name })}>Backtest</a>;
}
