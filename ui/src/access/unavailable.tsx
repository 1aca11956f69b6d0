/** Replaces a page that the session cannot read, and says what would help. */
import { Empty } from "../parts/notes";
import { tenantsOf, type Obstacle } from "./grants";
import { chooseTenant, may, session } from "./session";

export function Unavailable({ obstacle }: { obstacle: Obstacle }) {
  const { identity, tenant } = session();
  if (obstacle === "several tenants") {
    return <Empty title="This page shows one tenant at a time">
      <p class="row centered">{tenantsOf(tenant).map((name) => <button type="button" key={name} onClick={() => chooseTenant(name)}>Show {name}</button>)}</p>
    </Empty>;
  }
  if (obstacle === "restricted") {
    return <Empty title={`This page needs access to all series of ${tenant}`}>Your grant covers only some of them. You can <a href="query">query</a> those.</Empty>;
  }
  if (obstacle === "no alerting") {
    return <Empty title={`The rules and alerts of ${tenant} are not available`}>The node needs the flag <code class="nowrap">--web.enable-mimir-api</code>.</Empty>;
  }
  return <Empty title={`This page needs the role ${obstacle}`}>
    You are logged in as {identity?.name}. {may("operator")
      ? <>You can see the <a href="cluster">cluster</a>, and grant roles in auth.yml.</>
      : "An operator can grant the role in auth.yml."}
  </Empty>;
}
