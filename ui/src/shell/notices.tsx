/** Shows the node's notices, such as a failed configuration reload, on every page. */
import { canRead } from "../access/session";
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { ago } from "../lib/time";
import { Note } from "../parts/notes";
import { clockWarning } from "./clock";

interface Notice {
  text: string;
  date: string;
  active: boolean;
}

const EVERY_MS = 15_000;
const CLOCK_EVERY_MS = 60_000;

async function compareClocks(): Promise<string | undefined> {
  if (!canRead("cluster")) return undefined;
  const askedMs = Date.now();
  const { data } = await get<{ serverTime: string }>("status/runtimeinfo");
  return clockWarning(Date.parse(data.serverTime), askedMs, Date.now());
}

export function Notices() {
  const { data = [] } = usePolled(async () => (canRead("tenant") ? (await get<Notice[]>("notifications")).data : []), EVERY_MS);
  const clock = usePolled(compareClocks, CLOCK_EVERY_MS).data;
  return <>
    {clock && <Note kind="warning">{clock}</Note>}
    {data.filter((notice) => notice.active).map(({ text, date }) =>
      <Note key={text} kind="warning">{text} <span class="soft">({ago(date)})</span></Note>)}
  </>;
}
