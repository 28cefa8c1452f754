/** Lets a test that is not about the log's key run `audit verify`, which exits 0 only with a key that it was given. */

/** Returns the option that pins the key in any output of `audit verifier-key`. @throws Error if it has none */
export function pinOf(printed: string): string {
  const [key] = /[^\s"]+\+[0-9a-f]{8}\+[A-Za-z0-9+/]+=*/.exec(printed) ?? [];
  if (key === undefined) throw new Error(`no verifier key in: ${printed}`);
  return `--verifier-key=${key}`;
}
