/** A silence, and its conversion from and to the fields of its form. */
import type { Labels } from "../lib/series";
import { matcherText, type Matcher } from "./matchers";
import { parseLength, parseSchedule, scheduleOf, type Schedule } from "./schedule";

export type State = "active" | "pending" | "expired";

/** What the API takes. With an ID, it changes that silence. */
export interface Posted {
  id?: string;
  matchers: Matcher[];
  createdBy: string;
  comment: string;
  startsAt: string;
  endsAt: string;
  annotations?: Labels | undefined;
}

export interface Silence extends Posted {
  id: string;
  status: { state: State };
}

export interface Fields extends Schedule {
  matchers: string;
  createdBy: string;
  comment: string;
}

const timeText = (seconds: number) => new Date(Math.round(seconds * 1000)).toISOString();

export function fieldsOf(silence: Silence, now: number): Fields {
  return { ...scheduleOf(silence, now), matchers: silence.matchers.map(matcherText).join(", "), createdBy: silence.createdBy, comment: silence.comment };
}

/** The fields, with the matchers that the server has parsed from them. */
export type ParsedFields = Fields & { parsed: Matcher[] };

/** Throws an error that names the invalid field. */
export function newSilence(fields: ParsedFields, now: number): Posted {
  const { start, end } = parseSchedule(fields, now);
  return { matchers: someMatchers(fields.parsed), createdBy: fields.createdBy, comment: fields.comment, startsAt: timeText(start), endsAt: timeText(end) };
}

/**
 * Applies the fields that differ from `before` to the silence as it is now. The others are not read back from the form, which rounds
 * times and would undo what somebody else has changed meanwhile.
 */
export function editedSilence(current: Silence, before: Fields, fields: ParsedFields, now: number): Posted {
  // The API would create a new silence without saying so.
  if (current.status.state === "expired") throw new Error('This silence has expired meanwhile, so nothing was saved. To recreate it, select "show expired".');

  const isEdited = (name: keyof Fields) => fields[name] !== before[name];
  return {
    id: current.id,
    matchers: isEdited("matchers") ? someMatchers(fields.parsed) : current.matchers,
    createdBy: isEdited("createdBy") ? fields.createdBy : current.createdBy,
    comment: isEdited("comment") ? fields.comment : current.comment,
    annotations: current.annotations,
    ...editedTimes(current, before, fields, now),
  };
}

function editedTimes({ startsAt, endsAt }: Silence, before: Schedule, fields: Schedule, now: number): Pick<Posted, "startsAt" | "endsAt"> {
  if (fields.start !== before.start) {
    const { start, end } = parseSchedule(fields, now);
    return { startsAt: timeText(start), endsAt: timeText(end) };
  }
  if (fields.length === before.length) return { startsAt, endsAt };

  // The form of an active silence has no start, and shows the time that remains.
  const from = before.start ? Date.parse(startsAt) / 1000 : now;
  return { startsAt, endsAt: timeText(from + parseLength(fields.length)) };
}

function someMatchers(matchers: Matcher[]): Matcher[] {
  if (!matchers.length) throw new Error('A silence needs a matcher, such as alertname="Down".');
  return matchers;
}
