/** Finds the sections of the manual that contain all words of a search. */
import type { Content, ContentElement } from "./content";
import { textOf } from "./convert";
import { linkTo } from "./names";

const RESULTS_MAX = 30;
const EXCERPT_BEFORE = 60;
const EXCERPT_LENGTH = 220;

export interface Section {
  href: string;
  page: string;
  heading: string;
  text: string;
}

const isHeading = (part: Content): part is ContentElement => typeof part !== "string" && part.id !== undefined;

/** Like `textOf`, but keeps the cells of a table and the items of a list apart. */
const spacedText = (part: Content): string =>
  (typeof part === "string" ? part : part.children.map(spacedText).join("") + (/^(p|pre|li|td|th)$/.test(part.tag) ? " " : ""));

export function sectionsOf(name: string, content: Content[]): Section[] {
  const sections: Section[] = [];
  for (const part of content) {
    const last = sections.at(-1);
    if (isHeading(part)) {
      const heading = textOf(part.children);
      sections.push({ href: `${linkTo(name)}#${part.id}`, page: last?.page ?? heading, heading, text: "" });
    } else if (last) last.text += spacedText(part).replaceAll(/\s+/g, " ");
  }
  return sections;
}

/** Returns the best sections first, each with the part of its text around the match. */
export function search(sections: Section[], query: string): Section[] {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const phrase = words.join(" ");
  const scored = sections.flatMap((section) => {
    const [page, heading, text] = [section.page.toLowerCase(), section.heading.toLowerCase(), section.text.toLowerCase()];
    if (!words.every((word) => [page, heading, text].some((place) => place.includes(word)))) return [];
    const count = (place: string) => words.filter((word) => place.includes(word)).length;
    const score = 4 * count(heading) + count(page) + (text.includes(phrase) ? 2 * words.length : 0);
    const at = [phrase, ...words].map((word) => text.indexOf(word)).find((index) => index >= 0) ?? 0;
    const start = at > EXCERPT_BEFORE ? text.indexOf(" ", at - EXCERPT_BEFORE) + 1 : 0;
    const excerpt = section.text.slice(Math.min(start, at), start + EXCERPT_LENGTH).trim();
    return [{ score, section: { ...section, text: `${start > 0 ? "… " : ""}${excerpt}${start + EXCERPT_LENGTH < text.length ? " …" : ""}` } }];
  });
  return scored.toSorted((one, other) => other.score - one.score).slice(0, RESULTS_MAX).map(({ section }) => section);
}
