/** Compares the policy and each broker's security settings with those that the baseline recorded. */

import { compareSettings } from '../../../server/config/security-drift.ts';
import type { PostureRow } from './checks.ts';
import { type Drift, policyDrift } from './policy-drift.ts';
import { policyIn, type Snapshot } from './snapshot.ts';

type Broker = Snapshot['brokers'][number];

const RESULTS = { weaker: 'fail', changed: 'fail', stronger: 'pass', unknown: 'unknown' } as const;
const RENEW = 'review it, and write a new baseline';

const unknown = (subject: string, detail: string): Drift => ({ subject, result: 'unknown', detail });

/** Returns a row for each change, and for everything that either snapshot lacks. */
export function driftRows(
  before: Snapshot,
  after: Snapshot,
  budgetLosses: readonly number[] = [],
): PostureRow[] {
  const origins = new Set([...after.brokers, ...before.brokers].map(({ origin }) => origin));
  const settings = [...origins].flatMap((origin) =>
    settingsDrift(origin, brokerIn(before, origin), brokerIn(after, origin)),
  );
  return [
    ...policiesDrift(before, after, budgetLosses).map((drift) => ({ check: 'policy-drift', ...drift })),
    ...settings.map((drift) => ({ check: 'settings-drift', ...drift })),
  ];
}

function brokerIn({ brokers }: Snapshot, origin: string): Broker | undefined {
  return brokers.find((broker) => broker.origin === origin);
}

/** Brokers usually share one policy, so each distinct pair is compared once. */
function policiesDrift(before: Snapshot, after: Snapshot, budgetLosses: readonly number[]): Drift[] {
  const compared = new Set<string>();
  return after.brokers.flatMap(({ origin, policy }) => {
    if (policy === null) return unknown(origin, 'its policy could not be read');
    if (before.policies.length === 0) return unknown(origin, `the baseline lacks its policy: ${RENEW}`);
    // A new broker is held to the first policy of the baseline.
    const old = brokerIn(before, origin)?.policy ?? 0;
    if (compared.has(`${old} ${policy}`)) return [];
    compared.add(`${old} ${policy}`);
    if (before.policies[old]?.join('\n') === after.policies[policy]?.join('\n')) return [];
    const found = policyDrift(
      { policy: policyIn(before, old), keys: before.keys },
      { policy: policyIn(after, policy), keys: after.keys, budgetLosses },
    );
    if (before.keys === null)
      found.push(unknown('policy', `it changed, and the baseline does not say which keys existed: ${RENEW}`));
    const isShared = before.policies.length === 1 && after.policies.length === 1;
    return isShared ? found : found.map((drift) => ({ ...drift, subject: `${drift.subject} at ${origin}` }));
  });
}

function settingsDrift(origin: string, before: Broker | undefined, after: Broker | undefined): Drift[] {
  if (after === undefined)
    return [
      unknown(origin, 'it is in the baseline, but was not read: if you removed it, write a new baseline'),
    ];
  if (after.policy === null) return [unknown(origin, 'its settings could not be read')];
  if (after.settings === null)
    return [unknown(origin, 'its release does not report its settings: upgrade it')];
  if (before === undefined) return [unknown(origin, `it is not in the baseline: ${RENEW}`)];
  if (before.settings === null) return [unknown(origin, `the baseline lacks its settings: ${RENEW}`)];
  return compareSettings(byName(before.settings), byName(after.settings)).map(
    ({ key, direction, detail }) => ({
      subject: `${key} at ${origin}`,
      result: RESULTS[direction],
      detail: `${direction}: ${detail}`,
    }),
  );
}

function byName(settings: NonNullable<Broker['settings']>): Record<string, string> {
  return Object.fromEntries(settings.map(({ name, value }) => [name, value]));
}
