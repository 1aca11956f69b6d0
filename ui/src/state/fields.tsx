/** A table of names and values. */
export function Fields({ data, mono = true }: { data: Record<string, unknown>; mono?: boolean }) {
  return <table class="fields"><tbody>{Object.entries(data).map(([name, value]) =>
    <tr key={name}><th scope="row">{name}</th><td class={mono ? "mono" : ""}>{typeof value === "object" ? JSON.stringify(value) : String(value)}</td></tr>)}</tbody></table>;
}
