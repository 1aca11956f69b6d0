/** What was given and changes nothing, which else only the log says. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { Warnings } from "../parts/notes";

const EVERY_MS = 30_000;

export function WithoutEffect({ of }: { of: "flags" | "config" }) {
  const polled = usePolled(() => get<Record<typeof of, string[]>>("status/warnings"), EVERY_MS);
  return <Warnings warnings={polled.data?.data[of]} />;
}
