/** Compares the policy and each broker's security settings with those that the baseline recorded. */

import { compareSettings } from '../../../server/config/security-drift.ts';
import type { PostureRow } from './checks.ts';
import { type Drift, policyDrift } from './policy-drift.ts';
import { policyIn, type Snapshot } from './snapshot.ts';
import { unknownCause } from './unknown-causes.ts';

type Broker = Snapshot['brokers'][number];

const RESULTS = { weaker: 'fail', changed: 'fail', stronger: 'pass', unknown: 'unknown' } as const;

function unknown(subject: string, cause: Parameters<typeof unknownCause>[0]): Drift {
  return { subject, result: 'unknown', detail: unknownCause(cause) };
}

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
    if (policy === null) return unknown(origin, 'unreadPolicy');
    if (before.policies.length === 0) return unknown(origin, 'noEarlierPolicy');
    // A new broker is held to the first policy of the baseline.
    const old = brokerIn(before, origin)?.policy ?? 0;
    if (compared.has(`${old} ${policy}`)) return [];
    compared.add(`${old} ${policy}`);
    if (before.policies[old]?.join('\n') === after.policies[policy]?.join('\n')) return [];
    const found = policyDrift(
      { policy: policyIn(before, old), keys: before.keys },
      { policy: policyIn(after, policy), keys: after.keys, budgetLosses },
    );
    if (before.keys === null) found.push(unknown('policy', 'noEarlierKeys'));
    const isShared = before.policies.length === 1 && after.policies.length === 1;
    return isShared ? found : found.map((drift) => ({ ...drift, subject: `${drift.subject} at ${origin}` }));
  });
}

function settingsDrift(origin: string, before: Broker | undefined, after: Broker | undefined): Drift[] {
  if (after === undefined) return [unknown(origin, 'unreadBroker')];
  if (after.settings === null) return [unknown(origin, 'unreadSettings')];
  if (before === undefined) return [unknown(origin, 'newBroker')];
  if (before.settings === null) return [unknown(origin, 'noEarlierSettings')];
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
