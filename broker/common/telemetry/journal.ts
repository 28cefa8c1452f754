/** Gives lines on standard error their priority in systemd's journal, with the prefixes of sd-daemon(3). */

import { fstatSync } from 'node:fs';

const PREFIXES = { error: '<3>', warn: '<4>', info: '<6>' } as const;

/** Compares the stream itself, because a process whose output is redirected inherits the variable too. */
export function isStderrJournal(env: NodeJS.ProcessEnv): boolean {
  const stream = env['JOURNAL_STREAM'];
  if (stream === undefined) return false;
  const { dev, ino } = fstatSync(2, { bigint: true });
  return stream === `${dev}:${ino}`;
}

/**
 * Prefixes each line, and the journal strips the prefix. It also ends a line at a zero byte or after 48 KiB, and reads a
 * priority from the rest. So anything in `text` that looks like a prefix is escaped, in a way that JSON parsers undo.
 */
export function withPriority(level: keyof typeof PREFIXES, text: string): string {
  return text.replace(/<(?=\d+>)/g, '\\u003c').replace(/[^\n]+/g, (line) => PREFIXES[level] + line);
}
