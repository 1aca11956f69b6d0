/** Says how the selected tenant gets rules. */
import { hasOwnAlerting } from "../access/grants";
import { session } from "../access/session";
import { Empty } from "../parts/notes";

export function NoRules({ title }: { title: string }) {
  return <Empty title={title}>{hasOwnAlerting(session()) ? "Upload this tenant's rules with mimirtool or Grafana." : "Add rule files to rule_files in the configuration."}</Empty>;
}
