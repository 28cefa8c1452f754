/** The signed list of origins, so that verifiers need not trust a broker to name all logs (audit-formats.md). */

import { TlogError } from '../hash.ts';
import { parseNote, parseVerifierKey, type VerifierKey, verifyNote } from '../note.ts';

/** Times are RFC 3339 in UTC with milliseconds, as in entries, so they can be compared as strings. */
export interface OriginList {
  readonly issued: string;
  /** The list makes no claim about brokers after this time. */
  readonly expires: string;
  readonly logs: readonly ListedLog[];
}

export interface ListedLog {
  readonly origin: string;
  /** The verifier key from which to follow the log's key lists. */
  readonly verifierKey: string;
  /** The broker served no requests before this time. Undefined if there is no lower bound. */
  readonly from?: string | undefined;
  /** The broker served requests only before this time. Undefined if it is still in service. */
  readonly until?: string | undefined;
}

// The second line is not a number, so a list can never be parsed as a checkpoint.
const TEXT = /^lastmile-origins-v1\nissued (\S+)\nexpires (\S+)\n((?:log \S+ \S+ \S+\n)+)$/;

/** Returns the text to sign. @throws TlogError for a list that `verifyOriginList` would reject */
export function formatOriginList({ issued, expires, logs }: OriginList): string {
  const lines = logs.map(
    ({ verifierKey, from = '-', until = '-' }) => `log ${verifierKey} ${from} ${until}\n`,
  );
  const text = `lastmile-origins-v1\nissued ${issued}\nexpires ${expires}\n${lines.join('')}`;
  parse(text);
  return text;
}

/** The caller must check the expiry. @throws TlogError unless it is a list of origins signed by one of `keys` */
export function verifyOriginList(note: string, keys: readonly VerifierKey[]): OriginList {
  const parsed = parseNote(note);
  verifyNote(parsed, keys);
  return parse(parsed.text);
}

/** Returns the logs whose brokers may have been in service at any time from `from` to `to`, inclusive. */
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
    throw new TlogError('a time in a list of origins must be written like 2026-03-01T12:00:00.000Z');
  return text;
}
