/** A finding's id is unique only within one log, so a cluster writes it as `ID@ORIGIN`. */

import type { NamedLog } from '../../audit/query/multi-log.ts';

/** `origin` is undefined for a standalone broker. */
export function formatFindingId(id: string, origin: string | undefined): string {
  return origin === undefined ? id : `${id}@${origin}`;
}

export function parseFindingId(text: string): { readonly id: string; readonly origin: string | undefined } {
  const [id = '', origin] = text.split(/@(.*)/s);
  return { id, origin };
}

/** Returns the id for a report's commands. A copied log gives the plain id, because a restore moves findings to a new origin. */
export function findingIdIn(log: Pick<NamedLog, 'origin' | 'address'> | undefined, id: string): string {
  if (log?.address === undefined) return id;
  return formatFindingId(id, log.origin);
}
