/** The flags page: the command-line flags in effect. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { fits } from "../lib/filter";
import { useSetting } from "../lib/setting";
import { Empty } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { Fields } from "./fields";
import { WithoutEffect } from "./without_effect";

const EVERY_MS = 60_000;

export function FlagsPage() {
  const polled = usePolled(() => get<Record<string, string>>("status/flags").then(({ data }) => data), EVERY_MS);
  const [filter, setFilter] = useSetting("filter");
  const [order, setOrder] = useSetting("order");
  const found = Object.entries(polled.data ?? {}).filter(([name, value]) => fits(filter, name, value));
  if (order === "value") found.sort(([, a], [, b]) => a.localeCompare(b));
  return <>
    <PageHead title="Flags" polled={polled}>
      <Toggle label="sort by value" isOn={order === "value"} onChange={(isOn) => setOrder(isOn ? "value" : "")} />
      <Filter value={filter} onChange={setFilter} placeholder="name or value" />
    </PageHead>
    <WithoutEffect of="flags" />
    {found.length > 0 && <section class="card"><Fields data={Object.fromEntries(found.map(([name, value]) => [`--${name}`, value]))} /></section>}
    {polled.data && !found.length && <Empty title="No matching flags" />}
  </>;
}
