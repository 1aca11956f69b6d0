/** A card that can be collapsed. Its content is rendered only while it is open, because a list may have hundreds of them. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

/** `isOpen` applies until the user chooses. */
export function Fold({ summary, isOpen, children }: { summary: ComponentChildren; isOpen: boolean; children: ComponentChildren }) {
  const [chosen, setChosen] = useState<boolean>();
  const open = chosen ?? isOpen;
  return <details class="card fold" open={open}>
    <summary onClick={(event) => {
      event.preventDefault();
      setChosen(!open);
    }}>{summary}</summary>
    {open && children}
  </details>;
}
