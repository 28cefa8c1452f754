/** Shows a play's requests to the judge of `workloads-refused`, as the router would. */

import type { EndedKeyUse } from '../../../../broker/api/wire/handler.ts';
import type { KeyOperation } from '../../../../broker/keys/key-self-test.ts';
import {
  FailingRequests,
  type Outage,
  ROUND_MS,
} from '../../../../broker/server/status/refused-workloads/failing-requests.ts';
import { LOAD_MS } from './scenario.ts';

/** No trouble begins this early. */
export const HEALTHY_MS = 2000;
const LEAD_IN_MS = 20_000;

export interface EndedRequest extends Omit<EndedKeyUse<never>, 'begun'> {
  readonly until: number;
  /** When it first asked for a token, if it did. */
  readonly asked: { readonly at: number; readonly operation: KeyOperation | undefined } | undefined;
}

/** Returns the outage after each round that has one. */
export function outagesOf(requests: readonly EndedRequest[]): Outage[] {
  let now = -LEAD_IN_MS;
  const judge = new FailingRequests({
    now: () => now,
    pausedMs: () => 0,
    hasAccess: () => true,
    isFrozen: () => false,
  });
  const steps: { readonly at: number; readonly run: () => void }[] = [];
  const add = ({ asked, until, ...ended }: EndedRequest, shiftMs: number): void => {
    let begun: ReturnType<FailingRequests['began']> | undefined;
    const begin = (): void => {
      begun = judge.began(asked?.operation);
    };
    if (asked !== undefined) steps.push({ at: asked.at + shiftMs, run: begin });
    steps.push({ at: until + shiftMs, run: () => judge.ended({ ...ended, begun }) });
  };
  // Repeating the healthy start costs little, and leaves the history of every known seed as it was.
  const healthy = requests.filter(({ until }) => until < HEALTHY_MS);
  for (let shiftMs = -LEAD_IN_MS; shiftMs < 0; shiftMs += HEALTHY_MS)
    for (const request of healthy) add(request, shiftMs);
  for (const request of requests) add(request, 0);
  const outages: Outage[] = [];
  const endRound = (): void => {
    judge.endRound();
    if (judge.outage !== undefined) outages.push({ ...judge.outage, seenAt: now });
  };
  for (let at = now + ROUND_MS; at <= LOAD_MS; at += ROUND_MS) steps.push({ at, run: endRound });
  for (const { at, run } of steps.sort((a, b) => a.at - b.at)) {
    now = at;
    run();
  }
  return outages;
}
