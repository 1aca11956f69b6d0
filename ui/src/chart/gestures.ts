/**
 * Pans and zooms the time axis of a chart. Shift-drag, one finger and the arrow keys pan. Ctrl with the wheel, two fingers, and the plus
 * and minus keys zoom. A plain drag selects a range, which uPlot handles.
 */

export interface Span {
  start: number;
  end: number;
}

export interface Moves {
  /** Returns the visible time range. */
  span: () => Span;
  /** Shows a range immediately, without fetching data. */
  preview: (span: Span) => void;
  /** Called with the final range when a gesture ends. */
  commit: (span: Span) => void;
}

const WHEEL_PAUSE_MS = 250;

const shifted = ({ start, end }: Span, seconds: number): Span => ({ start: start + seconds, end: end + seconds });

/** Scales a range around a fixed point. `place` is the position of that point as a fraction of the width. */
export function zoomed({ start, end }: Span, factor: number, place = 0.5): Span {
  const fixed = start + (end - start) * place;
  const width = Math.max(1, (end - start) * factor);
  return { start: fixed - width * place, end: fixed + width * (1 - place) };
}

export function watchGestures(over: HTMLElement, focused: HTMLElement, { span, preview, commit }: Moves): () => void {
  const stop = new AbortController();
  const { signal } = stop;
  const fingers = new Map<number, number>();
  let from: { span: Span; fingers: Map<number, number> } | undefined;
  let now: Span | undefined;
  const width = () => over.clientWidth || 1;
  const place = (event: MouseEvent) => (event.clientX - over.getBoundingClientRect().left) / width();

  over.addEventListener("pointerdown", (event) => {
    if (event.pointerType === "mouse" && !event.shiftKey) return;
    over.setPointerCapture(event.pointerId);
    fingers.set(event.pointerId, place(event));
    from = { span: now ?? span(), fingers: new Map(fingers) };
  }, { signal });
  over.addEventListener("pointermove", (event) => {
    if (!from || !fingers.has(event.pointerId)) return;
    fingers.set(event.pointerId, place(event));
    now = moved(from.span, [...from.fingers.values()], [...fingers.values()]);
    preview(now);
  }, { signal });
  const lift = (event: PointerEvent) => {
    if (!fingers.delete(event.pointerId)) return;
    if (fingers.size) {
      from = { span: now ?? span(), fingers: new Map(fingers) };
      return;
    }
    if (now) commit(now);
    from = now = undefined;
  };
  over.addEventListener("pointerup", lift, { signal });
  // The browser cancels a touch that scrolls the page. Undo any sideways movement that it caused.
  over.addEventListener("pointercancel", () => {
    if (from && now) preview(from.span);
    fingers.clear();
    from = now = undefined;
  }, { signal });

  // This event starts uPlot's range selection, which must not run during a Shift-drag.
  over.addEventListener("mousedown", (event) => {
    if (event.shiftKey) event.stopImmediatePropagation();
  }, { signal, capture: true });

  let turned: ReturnType<typeof setTimeout> | undefined;
  over.addEventListener("wheel", (event) => {
    if (!event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    now = zoomed(now ?? span(), event.deltaY > 0 ? 1.2 : 1 / 1.2, place(event));
    preview(now);
    clearTimeout(turned);
    turned = setTimeout(() => {
      if (now) commit(now);
      now = undefined;
    }, WHEEL_PAUSE_MS);
  }, { signal, passive: false });

  focused.addEventListener("keydown", (event) => {
    const shown = span();
    const quarter = (shown.end - shown.start) / 4;
    const moves: Record<string, Span> = {
      ArrowLeft: shifted(shown, -quarter), ArrowRight: shifted(shown, quarter), "+": zoomed(shown, 0.5), "-": zoomed(shown, 2),
    };
    const wanted = moves[event.key];
    if (!wanted || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    commit(wanted);
  }, { signal });
  return () => stop.abort();
}

/** Returns the range after the fingers moved from `before` to `after`. Positions are fractions of the width. */
export function moved(span: Span, before: number[], after: number[]): Span {
  const [a = 0, b] = before;
  const [c = 0, d] = after;
  const width = span.end - span.start;
  if (b === undefined || d === undefined) return shifted(span, (a - c) * width);
  const next = width * Math.abs(b - a) / Math.max(0.02, Math.abs(d - c));
  const fixed = span.start + ((a + b) / 2) * width;
  const start = fixed - ((c + d) / 2) * next;
  return { start, end: start + next };
}
