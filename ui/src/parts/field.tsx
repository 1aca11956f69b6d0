import { useEffect, useState } from "preact/hooks";

/** A text input that applies its value on blur or Enter, and is marked while the value is invalid. */
export function Field<T>({ label, value, parse, onChange, ...more }: {
  label: string;
  value: string;
  /** Returns undefined if the text is invalid. */
  parse: (text: string) => T | undefined;
  onChange: (value: T | undefined) => void;
  placeholder: string;
  size: number;
  /** The ID of a `<datalist>` with suggestions. */
  list?: string;
}) {
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  const isWrong = text.trim() !== "" && parse(text) === undefined;
  const take = () => {
    if (!isWrong && text !== value) onChange(text.trim() ? parse(text) : undefined);
  };
  return <input type="text" {...more} aria-label={label} title={label} value={text} aria-invalid={isWrong} spellcheck={false} autocomplete="off"
    onInput={(event) => setText(event.currentTarget.value)} onBlur={take} onKeyDown={(event) => event.key === "Enter" && take()} />;
}
