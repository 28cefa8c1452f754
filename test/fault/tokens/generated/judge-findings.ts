/** Reconciliation finds exactly the planted bypasses. */

import type { History } from './play.ts';
import type { Bypass } from './scenario.ts';
import type { Verdicts } from './verdicts.ts';

interface Place {
  readonly token: string;
  readonly key: string | undefined;
}

export function judgeFindings({ bypasses, findings, failed }: History, verdicts: Verdicts): void {
  const nameOf = ({ kind, token, key }: Place & { kind: string }) => `${kind} for ${key} on ${token}`;
  const planted = Map.groupBy(bypasses, nameOf);
  const found = new Map(findings.map((finding) => [nameOf(finding), finding.count]));
  verdicts.count('bypasses', bypasses.length);
  for (const name of new Set([...planted.keys(), ...found.keys()])) {
    const alike = planted.get(name) ?? [];
    const missed = alike.length - (found.get(name) ?? 0);
    if (missed === 0) continue;
    const isHidden = missed > 0 && missed <= hidingPlaces(alike[0]!, failed);
    const text = `${name}: ${alike.length} planted, ${alike.length - missed} found`;
    verdicts.broken('reconciled', text, isHidden ? 'a bypass hides behind a failed request' : undefined);
  }
}

/** A failed attempt stands for up to two calls, of which it may have made none. */
function hidingPlaces({ kind, token, key }: Bypass, failed: History['failed']): number {
  const count = failed[kind].filter((one) => one.token === token && one.key === key).length;
  return kind === 'no-entry' ? 2 * count : count;
}
