/** Who has stated that they do not accept an algorithm. Checked when a switch is asked for, and again at activation, days later. */

import type { KeyTerms } from '../../../policy/decision.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { LOOKBACK_MS } from './awareness.ts';

type Algorithm = KeyVersion['algorithms'][number];

/** Workloads that a refusal names; all are counted. */
const NAMED = 3;

export function some(names: readonly string[]): string {
  return `${names.slice(0, NAMED).join(', ')}${names.length > NAMED ? ` and ${names.length - NAMED} more` : ''}`;
}

/** In words; undefined: every audience under `verifiers` takes it. */
export function audienceAgainst(next: Algorithm, terms: KeyTerms | undefined): string | undefined {
  const one = terms?.publication?.verifiers?.find(({ algorithms }) => !algorithms.includes(next));
  return (
    one &&
    `${one.audience} takes ${one.algorithms.join(', ')} and not ${next}, as \`verifiers\` of the policy says`
  );
}

/** In words that a command has to follow; undefined: no workload has stated only other algorithms. */
export function workloadsAgainst(
  next: Algorithm,
  key: string,
  verifiers: ReturnType<KeyConsumers['verifiersOf']>['verifiers'],
): string | undefined {
  const against = verifiers
    .filter(({ accepts }) => accepts?.includes(next) === false)
    .map(({ workload, accepts }) => `${workload} (${accepts?.join(', ') || 'none'})`);
  if (against.length === 0) return undefined;
  return `${next} is not among the algorithms stated by ${some(against)}: see ${lastmile`keys consumers ${key}`} and update them, or go on without them`;
}

/** The algorithm of `next` that the version in use lacks; undefined: there is none, or no version is in use. */
export function switchesTo(next: KeyVersion, catalog: Pick<KeyCatalog, 'find'>): Algorithm | undefined {
  return next.algorithms.find((one) => catalog.find(next.name, 0)?.algorithms.includes(one) === false);
}

/**
 * @param consumers undefined: an operator has overruled the workloads
 * @throws Failure CONFLICT when activating `next` would switch to an algorithm that somebody does not accept
 */
export function requireAccepted(
  next: KeyVersion,
  catalog: Pick<KeyCatalog, 'find'>,
  terms: KeyTerms | undefined,
  consumers?: Pick<KeyConsumers, 'verifiersOf'>,
): void {
  const algorithm = switchesTo(next, catalog);
  if (algorithm === undefined) return;
  const audience = audienceAgainst(algorithm, terms);
  if (audience !== undefined) throw new Failure('CONFLICT', audience);
  const known = consumers?.verifiersOf(next.name, terms?.rotation.lookbackMs ?? LOOKBACK_MS);
  const workloads = workloadsAgainst(algorithm, next.name, known?.verifiers ?? []);
  const id = `${next.name}@${next.version}`;
  if (workloads !== undefined)
    throw new Failure('CONFLICT', `${workloads}: ${lastmile`keys activate ${id} --reason '…'`}`);
}
