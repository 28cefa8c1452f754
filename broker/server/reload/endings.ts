/** When certificates and roots end, and the warnings that come as that comes nearer. */

import { createHash, type X509Certificate } from 'node:crypto';
import type { Place } from '../../common/config/paths.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { fromNow, type Lifetime, lifeStage, lifeUrgency } from '../../identity/x509/lifetime.ts';
import type { TrustBundle } from '../../identity/x509/trust-bundle.ts';

/** When something ends that clients or the broker go by. */
export interface Ending extends Lifetime {
  /** In lastmile.yaml. */
  readonly key: string;
  readonly path: string;
  readonly what: string;
  /** What its end means, and for whom. */
  readonly consequence: string;
}

export function endingCertificate(
  { key, path }: Pick<Place, 'key' | 'path'>,
  { notBefore, notAfter }: Lifetime,
  consequence: string,
): Ending {
  return { key, path, what: 'the certificate', consequence, notBefore, notAfter };
}

/**
 * Of the roots, the one that ends last, and those that open connections rest on: a root that is being replaced may end in
 * peace.
 *
 * @param connections how many rest on the authority whose DER has this SHA-256, hex
 */
export function endingRoots(
  { key, path }: Pick<Place, 'key' | 'path'>,
  { roots }: TrustBundle,
  connections: (authority: string) => number,
): readonly Ending[] {
  const latest = Math.max(...roots.map(endOf));
  return roots.flatMap((root) => {
    const count = connections(createHash('sha256').update(root.raw).digest('hex'));
    const isLast = endOf(root) === latest;
    if (!isLast && count === 0) return [];
    // Node has no `subject` for a certificate whose name is empty.
    return {
      key,
      path,
      what: `the root ${(root.subject ?? '').replaceAll('\n', ', ').slice(0, 200)}`,
      consequence: `${count === 1 ? '1 open connection rests' : `${count} open connections rest`} on it${isLast ? ', and no other root of the bundle lasts longer' : ''}`,
      notBefore: root.validFromDate.getTime(),
      notAfter: endOf(root),
    };
  });
}

/** For `status`; undefined while more than a third of its life is left. */
export function endingWarning(ending: Ending, now: number): string | undefined {
  const { key, path, what, consequence, notAfter } = ending;
  const stage = lifeStage(ending, now);
  const when = `${endText(notAfter)}, ${fromNow(notAfter, now)}`;
  if (stage === 'good') return undefined;
  if (stage === 'not-yet') return `${key}: ${what} is not valid yet (${path}): compare the clocks`;
  return `${key}: ${what} ${stage === 'ended' ? 'has ended' : 'ends'} ${when} (${path}): ${consequence}; put the next one in its place, no restart is needed`;
}

/** Writes a line when an end comes near, again as it comes nearer, and when it has come: not one at each look. */
export class EndingsTold {
  readonly #log: Log;
  /** How urgent each was when it was told of last. */
  #told: ReadonlyMap<string, number> = new Map();

  constructor(log: Log) {
    this.#log = log;
  }

  tell(endings: readonly Ending[], now: number): void {
    const told = new Map<string, number>();
    for (const ending of endings) {
      const { key, path, what, consequence, notAfter } = ending;
      const name = `${key} ${what} ${notAfter}`;
      const urgency = lifeUrgency(ending, now);
      told.set(name, urgency);
      if (urgency === 0 || urgency === this.#told.get(name)) continue;
      const hasEnded = lifeStage(ending, now) === 'ended';
      this.#log(
        hasEnded ? 'error' : 'warn',
        hasEnded ? 'a certificate has ended' : 'a certificate is near its end, or not valid yet',
        { key, file: path, what, ends: endText(notAfter), left: fromNow(notAfter, now), consequence },
      );
    }
    this.#told = told;
  }
}

function endText(notAfter: number): string {
  return Number.isNaN(notAfter) ? 'at no time that can be read' : new Date(notAfter).toISOString();
}

function endOf(root: X509Certificate): number {
  return root.validToDate.getTime();
}
