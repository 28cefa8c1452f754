/** Checks that verifiers accept a key's new algorithm, both when the switch is requested and again at activation. */

import type { KeyPolicy } from '../../../policy/decision.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Blocked } from '../blockers/blocker.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { LOOKBACK_MS } from './consumer-wait.ts';

type Algorithm = KeyVersion['algorithms'][number];

const MAX_NAMED = 3;

export function abbreviateNames(names: readonly string[]): string {
  return `${names.slice(0, MAX_NAMED).join(', ')}${names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : ''}`;
}

export function audienceRejection(next: Algorithm, terms: KeyPolicy | undefined): string | undefined {
  const one = terms?.publication?.verifiers?.find(({ algorithms }) => !algorithms.includes(next));
  return (
    one &&
    `${one.audience} accepts ${one.algorithms.join(', ')} but not ${next}, according to \`verifiers\` in the policy`
  );
}

/** Returns a message if a workload has declared only other algorithms. The caller appends the override command. */
export function workloadRejection(
  next: Algorithm,
  key: string,
  verifiers: ReturnType<KeyConsumers['verifiersOf']>['verifiers'],
): string | undefined {
  const fact = unstatedAlgorithm(next, verifiers);
  return fact && `${fact}${updateAdvice(key)}`;
}

function unstatedAlgorithm(
  next: Algorithm,
  verifiers: ReturnType<KeyConsumers['verifiersOf']>['verifiers'],
): string | undefined {
  const against = verifiers
    .filter(({ accepts }) => accepts?.includes(next) === false)
    .map(({ workload, accepts }) => `${workload} (${accepts?.join(', ') || 'none'})`);
  if (against.length === 0) return undefined;
  return `${next} is not among the algorithms stated by ${abbreviateNames(against)}`;
}

function updateAdvice(key: string): string {
  return `: see ${lastmile`keys consumers ${key}`} and update them, or continue without them`;
}

/** Returns the algorithms of `next` that the active version lacks. Empty if there is no active version. */
export function newAlgorithms(next: KeyVersion, catalog: Pick<KeyCatalog, 'find'>): readonly Algorithm[] {
  return next.algorithms.filter((one) => catalog.find(next.name, 0)?.algorithms.includes(one) === false);
}

/** Omit `consumers` to override the workload check. @throws Failure CONFLICT if a verifier rejects an algorithm */
export function requireAccepted(
  next: KeyVersion,
  catalog: Pick<KeyCatalog, 'find'>,
  terms: KeyPolicy | undefined,
  consumers?: Pick<KeyConsumers, 'verifiersOf'>,
): void {
  const { name, version } = next;
  for (const algorithm of newAlgorithms(next, catalog)) {
    const audience = audienceRejection(algorithm, terms);
    if (audience !== undefined) throw new Blocked({ id: 'rotation-refused-by-policy', fact: audience });
    const known = consumers?.verifiersOf(name, terms?.rotation.lookbackMs ?? LOOKBACK_MS);
    const fact = unstatedAlgorithm(algorithm, known?.verifiers ?? []);
    if (fact === undefined) continue;
    const advice = `${updateAdvice(name)}: ${lastmile`keys activate ${name}@${version} --reason '…'`}`;
    throw new Blocked({ id: 'rotation-refused-by-clients', fact, advice, version });
  }
}
