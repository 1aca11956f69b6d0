/** The status page: runtime and build information. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { ago, shownTime } from "../lib/time";
import { Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Fields } from "./fields";

type Values = Record<string, unknown>;

const EVERY_MS = 10_000;

/** Selects and labels the fields that apply to Pharos. The others describe the Go runtime. */
function nodeFields(runtime: Values): Values {
  const time = (name: string) => `${shownTime(Date.parse(String(runtime[name])) / 1000)} (${ago(String(runtime[name]))})`;
  return {
    Started: time("startTime"),
    "Configuration loaded": time("lastConfigTime"),
    Clock: shownTime(Date.parse(String(runtime.serverTime)) / 1000),
    "Host name": runtime.hostname,
    "Working directory": runtime.CWD,
    Retention: runtime.storageRetention,
    "Corrupt files": runtime.corruptionCount,
  };
}

function buildFields({ branch, version, revision }: Values): Values {
  return { Pharos: String(branch).replace("pharos-", ""), Revision: revision, "Prometheus API version": version };
}

async function status() {
  const [runtime, build] = await Promise.all([get<Values>("status/runtimeinfo"), get<Values>("status/buildinfo")]);
  return { runtime: runtime.data, build: build.data };
}

export function StatusPage() {
  const polled = usePolled(status, EVERY_MS);
  return <>
    <PageHead title="Status" polled={polled} />
    {polled.data && <Shown {...polled.data} />}
  </>;
}

function Shown({ runtime, build }: Awaited<ReturnType<typeof status>>) {
  return <>
    {runtime.reloadConfigSuccess === false && <Note kind="error">The last configuration reload failed, so the previous configuration is still in effect. See the process log for the reason.</Note>}
    <div class="columns">
      <section class="card"><h2>This node</h2><Fields data={nodeFields(runtime)} /></section>
      <section class="card"><h2>Build</h2><Fields data={buildFields(build)} /></section>
    </div>
  </>;
}
