/**
 * Names a PIN command for the state, the audit log and messages without its arguments, which may contain credentials.
 */

import { hash } from 'node:crypto';

/**
 * Turns `command:["/usr/bin/vault","read",…]` into `command:/usr/bin/vault#` followed by 16 hex digits of the input's
 * SHA-256. Returns other PIN names unchanged. Earlier versions stored the first form, so readers of their state and
 * audit log call this too.
 */
export function redactPinCommand(name: string): string {
  const program = /^command:\["((?:[^"\\]|\\.)*)"/.exec(name)?.[1];
  return program === undefined ? name : `command:${program}#${hash('sha256', name).slice(0, 16)}`;
}
