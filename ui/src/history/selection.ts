/** Selects a time range by dragging the mouse across the tracks of a timeline. */
import { useRef, useState } from "preact/hooks";
import type { Span } from "../chart/gestures";

const DRAG_MIN_PX = 5;

/** Returns the event handlers for a parent of the tracks, and the selected part as shares of their width. */
export function useSelection({ start, end }: Span, onSpan: (span: Span) => void) {
  const [selected, setSelected] = useState<[from: number, to: number]>();
  const wasDragged = useRef(false);
  const onMouseDown = (down: MouseEvent) => {
    wasDragged.current = false;
    const box = (down.target as Element).closest(".track")?.getBoundingClientRect();
    if (!box || down.button !== 0) return;
    // Otherwise the browser would select text.
    down.preventDefault();
    const share = ({ clientX }: MouseEvent) => Math.min(1, Math.max(0, (clientX - box.left) / box.width));
    const between = (event: MouseEvent): [number, number] => [Math.min(share(down), share(event)), Math.max(share(down), share(event))];
    const stop = new AbortController();
    window.addEventListener("mousemove", (event) => setSelected(between(event)), { signal: stop.signal });
    window.addEventListener("mouseup", (event) => {
      stop.abort();
      setSelected(undefined);
      wasDragged.current = Math.abs(event.clientX - down.clientX) >= DRAG_MIN_PX;
      const [from, to] = between(event);
      if (wasDragged.current) onSpan({ start: start + from * (end - start), end: start + to * (end - start) });
    }, { signal: stop.signal });
  };
  // A drag ends with a click, which must not expand the lane.
  const onClick = (event: MouseEvent) => {
    if (wasDragged.current) event.preventDefault();
    wasDragged.current = false;
  };
  return { selected, handlers: { onMouseDown, onClick } };
}
