/** What a PIN command is called in the state, the log and messages. People put credentials into arguments, so it has none. */

import { hash } from 'node:crypto';

/**
 * `command:["/usr/bin/vault","read",…]` becomes `command:/usr/bin/vault#` and 16 hex digits of its SHA-256; any other name of a
 * PIN stays as it is. Earlier versions wrote the first form, so whatever reads their state or log calls this too.
 */
export function withoutArguments(name: string): string {
  const program = /^command:\["((?:[^"\\]|\\.)*)"/.exec(name)?.[1];
  return program === undefined ? name : `command:${program}#${hash('sha256', name).slice(0, 16)}`;
}
