/** The keys of the browser's storage that hold something of an identity. A logout removes them, so a new one belongs here. */

export const PERSONAL = { authorization: "authorization", tenant: "tenant", author: "author", recent: "recent-expressions" };

/** Returns a key that only this identity uses. */
export const keyOfIdentity = (key: string, name: string | undefined) => (name === undefined ? key : `${key}:${name}`);

/** Other keys stay, because they hold preferences or belong to another application on this origin. */
export function forgetPersonal(storage: Storage) {
  const isPersonal = (key: string) => Object.values(PERSONAL).includes(key.split(":")[0] ?? "");
  for (const key of Object.keys(storage).filter(isPersonal)) storage.removeItem(key);
}
