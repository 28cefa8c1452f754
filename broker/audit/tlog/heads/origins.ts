/** The signed list of origins: which logs there are, so that "all brokers" is not a broker's own word. README.md has the format. */

import { TlogError } from '../hash.ts';
import { parseNote, parseVerifierKey, type VerifierKey, verifyNote } from '../note.ts';

/** Times are RFC 3339, UTC, with milliseconds, as in entries: they compare as text. */
export interface OriginList {
  readonly issued: string;
  /** The list says nothing about brokers after this time. */
  readonly expires: string;
  readonly logs: readonly ListedLog[];
}

export interface ListedLog {
  readonly origin: string;
  /** Vkey from which the log's key lists are followed. */
  readonly verifierKey: string;
  /** Its broker served no earlier than this; undefined: no bound. */
  readonly from?: string | undefined;
  /** Its broker served only before this; undefined: it still does. */
  readonly until?: string | undefined;
}

// The second line is no number, so that a list is never read as a checkpoint.
const TEXT = /^lastmile-origins-v1\nissued (\S+)\nexpires (\S+)\n((?:log \S+ \S+ \S+\n)+)$/;

/** The text that is signed. @throws TlogError for a list that `verifyOriginList` would refuse */
export function formatOriginList({ issued, expires, logs }: OriginList): string {
  const lines = logs.map(
    ({ verifierKey, from = '-', until = '-' }) => `log ${verifierKey} ${from} ${until}\n`,
  );
  const text = `lastmile-origins-v1\nissued ${issued}\nexpires ${expires}\n${lines.join('')}`;
  parse(text);
  return text;
}

/**
 * Whether it has expired is for the caller to judge, by the period in question.
 * @throws TlogError when none of the keys signed the note, or it is no list of origins
 */
export function verifyOriginList(note: string, keys: readonly VerifierKey[]): OriginList {
  const parsed = parseNote(note);
  verifyNote(parsed, keys);
  return parse(parsed.text);
}

/** The logs whose brokers may have served at any moment from `from` to `to`, both included. */
export function logsServing({ logs }: OriginList, from: string, to: string): ListedLog[] {
  return logs.filter((log) => (log.from ?? '') <= to && (log.until === undefined || log.until > from));
}

function parse(text: string): OriginList {
  const [, issued = '', expires = '', lines] = TEXT.exec(text) ?? [];
  if (lines === undefined) throw new TlogError('not a list of origins');
  if (checkedTime(expires) <= checkedTime(issued))
    throw new TlogError('the list of origins expires before it is issued');
  const logs = lines.trimEnd().split('\n').map(parseLog);
  if (new Set(logs.map(({ origin }) => origin)).size < logs.length)
    throw new TlogError('the list of origins names a log twice');
  return { issued, expires, logs };
}

function parseLog(line: string): ListedLog {
  const [, verifierKey = '', ...times] = line.split(' ');
  const origin = parseVerifierKey(verifierKey).name;
  const [from, until] = times.map((time) => (time === '-' ? undefined : checkedTime(time)));
  if (from !== undefined && until !== undefined && until <= from)
    throw new TlogError(`${origin} ends before it begins`);
  return { origin, verifierKey, from, until };
}

function checkedTime(text: string): string {
  if (text.length !== 24 || new Date(text).toJSON() !== text)
    throw new TlogError('a time in a list of origins is written like 2026-03-01T12:00:00.000Z');
  return text;
}
