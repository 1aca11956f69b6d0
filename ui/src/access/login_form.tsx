/** The login form, which replaces every page while the node asks for credentials. */
import { useState } from "preact/hooks";
import { identify, isUnauthorized } from "../api/client";
import { Choice } from "../parts/choice";
import { Note } from "../parts/notes";
import { basic, bearer, logIn } from "./credentials";

const METHODS = ["token", "password"] as const;
const REFUSED = { token: "This token is unknown or has expired.", password: "The user or password is wrong, or auth.yml has no identity for this user." };

export function LoginForm({ hasEnded }: { hasEnded: boolean }) {
  const [method, setMethod] = useState<(typeof METHODS)[number]>("token");
  const [error, setError] = useState<string>();
  const submit = async (fields: FormData) => {
    const field = (name: string) => String(fields.get(name));
    const authorization = method === "token" ? bearer(field("token")) : basic(field("user"), field("password"));
    try {
      // A header cannot hold other characters.
      if (/[^ -~]/.test(authorization)) throw new Error(REFUSED.token);
      await identify(authorization);
      logIn(authorization, fields.has("keep"));
    } catch (reason) {
      setError(isUnauthorized(reason) ? REFUSED[method] : (reason as Error).message);
    }
  };
  return <form class="card login" onSubmit={(event) => {
    event.preventDefault();
    submit(new FormData(event.currentTarget));
  }}>
    <h1>Log in</h1>
    {hasEnded && <Note kind="info">Your credentials have expired or were revoked.</Note>}
    {!isSecureContext && <Note kind="warning">This connection is not encrypted, so others on the network can read your credentials.</Note>}
    <Choice label="Log in with" all={METHODS} texts={{ password: "User and password" }} value={method} onChoose={(next) => {
      setMethod(next);
      setError(undefined);
    }} />
    {method === "token" && <>
      <label class="field">Token <input type="password" name="token" required autocomplete="current-password" /></label>
      <label class="toggle"><input type="checkbox" name="keep" /> Stay logged in on this computer</label>
    </>}
    {method === "password" && <>
      <label class="field">User <input type="text" name="user" required autocomplete="username" autocapitalize="none" spellcheck={false} /></label>
      <label class="field">Password <input type="password" name="password" required autocomplete="current-password" /></label>
    </>}
    {error && <Note kind="error">{error}</Note>}
    <button type="submit" class="main">Log in</button>
  </form>;
}
