/** Warns on every page that notifications do not arrive, because no alert can be relied on to say so. */
import { useContext } from "preact/hooks";
import { failingReceivers } from "../alerts/delivery";
import { AlertOverview } from "../alerts/overview";
import { Note } from "../parts/notes";

const NAMES_MAX = 5;

export function ReceiverBanner() {
  const failing = failingReceivers(useContext(AlertOverview).alertmanager.data?.groups ?? []);
  if (!failing.length) return null;
  const names = failing.slice(0, NAMES_MAX).map(({ receiver }) => receiver).join(", ");
  return <Note kind="error">
    Notifications to <b>{names}</b>{failing.length > NAMES_MAX && " and others"} are failing. <a href="notifications">View the errors</a>
  </Note>;
}
