/** Warns about flags and settings that are accepted but have no effect. Otherwise only the process log reports them. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { Warnings } from "../parts/notes";

const EVERY_MS = 30_000;

export function WithoutEffect({ of }: { of: "flags" | "config" }) {
  const polled = usePolled(() => get<Record<typeof of, string[]>>("status/warnings"), EVERY_MS);
  return <Warnings warnings={polled.data?.data[of]} />;
}
