/** A segmented control that selects one of a few options. */
export function Choice<T extends string>({ label, all, value, onChoose, texts }: {
  label: string;
  all: readonly T[];
  value: T;
  onChoose: (value: T) => void;
  texts?: Partial<Record<T, string>>;
}) {
  return <div class="choice" role="group" aria-label={label}>
    {all.map((one) => <button type="button" key={one} aria-pressed={one === value} onClick={() => onChoose(one)}>
      {texts?.[one] ?? one[0]?.toUpperCase() + one.slice(1)}
    </button>)}
  </div>;
}
