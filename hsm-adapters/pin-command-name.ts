/** Names a PIN command in the state, the audit log and messages without its arguments, which may hold credentials. */

import { hash } from 'node:crypto';

/**
 * Turns `command:["/usr/bin/vault","read",…]` into `command:/usr/bin/vault#` and 16 hex digits of its SHA-256; other
 * names are unchanged. Stored states and audit logs may have the first form, so their readers call this too.
 */
export function redactPinCommand(name: string): string {
  const program = /^command:\["((?:[^"\\]|\\.)*)"/.exec(name)?.[1];
  return program === undefined ? name : `command:${program}#${hash('sha256', name).slice(0, 16)}`;
}
