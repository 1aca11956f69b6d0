/** The annotations of an alert or a rule. Only HTTP(S) URLs become links, so an annotation cannot run a script. */
import type { Labels } from "../lib/series";

/** Returns the link target for an annotation that consists of one URL. */
export function linkTarget(annotation: string): string | undefined {
  const text = annotation.trim();
  if (/^https?:\/\/\S+$/i.test(text)) return text;
  // The annotations of a rule are unexpanded templates. `$externalURL` stands for the root of this web UI.
  const path = /^\{\{\s*\$externalURL\s*\}\}(\/[^\s{}]*)$/.exec(text)?.[1];
  return path && `.${path}`;
}

export function Annotations({ annotations }: { annotations: Labels | undefined }) {
  return <>{Object.entries(annotations ?? {}).map(([name, text]) => {
    const href = linkTarget(text);
    return <div key={name} class="annotation">
      <span class="soft">{name}:</span> {href ? <a href={href} target="_blank" rel="noreferrer">{text}</a> : text}
    </div>;
  })}</>;
}
