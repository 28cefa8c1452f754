/** Checks that a key's verifiers support a new algorithm before a rotation switches to it. */

import type { PolicySet } from '../../../../policy/decision.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyConsumers } from '../../../keys/consumers/key-consumers.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import { nextKey, templateVersion } from '../../../keys/new-key-request.ts';
import {
  abbreviateNames,
  audienceRejection,
  workloadRejection,
} from '../../../keys/rotation/algorithm-switch.ts';
import { LOOKBACK_MS } from '../../../keys/rotation/consumer-wait.ts';
import { truncateForAudit } from '../operator-methods.ts';

interface AlgorithmChange {
  readonly key: string;
  /** Empty keeps the current algorithm. */
  readonly algorithm: string;
  /** The operator's account of how they confirmed that verifiers accept the algorithm. */
  readonly verifiersChecked: string;
  /** An audited override, because a workload's list of accepted algorithms may be false or malicious. */
  readonly overruleWorkloads?: boolean;
}

interface Services {
  readonly catalog: Pick<KeyCatalog, 'versions'>;
  readonly consumers: Pick<KeyConsumers, 'verifiersOf'>;
  readonly policy: () => PolicySet;
}

/**
 * Validates an algorithm change and returns its fields for the audit entry and approval request. Returns `{}` if the
 * algorithm does not change.
 *
 * @throws Failure REQUEST_INVALID if the algorithm does not suit the key, an audience or workload accepts only other
 * algorithms, or a verifier has declared none and `verifiersChecked` is empty; CONFLICT if the next version is already
 * prepared with another algorithm
 */
export function nextAlgorithm(
  { catalog, consumers, policy }: Services,
  { key, algorithm, verifiersChecked, overruleWorkloads = false }: AlgorithmChange,
): { readonly algorithm?: string; readonly verifiersChecked?: string; readonly overruleWorkloads?: true } {
  const model = templateVersion(catalog.versions(key));
  if (algorithm === '' || model === undefined) return {};
  const [next] = nextKey(model, algorithm).algorithms;
  const { algorithms, id, state } = model;
  if (next === undefined || algorithms.includes(next)) return {};
  if (state === 'pre-activation') {
    throw new Failure('CONFLICT', `${id} is already prepared for ${algorithms.join(', ')}`, {
      because: 'key-state',
    });
  }
  const terms = policy().keyTerms(key);
  const { publication, rotation } = terms ?? {};
  const audience = audienceRejection(next, terms);
  if (audience !== undefined) throw new Failure('REQUEST_INVALID', audience);
  const vouched =
    verifiersChecked.trim() === ''
      ? undefined
      : { algorithm: next, verifiersChecked: truncateForAudit(verifiersChecked) };
  if (vouched !== undefined && overruleWorkloads) return { ...vouched, overruleWorkloads };
  const { verifiers, hasOthers } = consumers.verifiersOf(key, rotation?.lookbackMs ?? LOOKBACK_MS);
  const against = workloadRejection(next, key, verifiers);
  if (against !== undefined)
    throw new Failure(
      'REQUEST_INVALID',
      `${against}: ${lastmile`keys rotate ${key} --algorithm ${next} --overrule-workloads --verifiers-checked '…' --reason '…'`}`,
    );
  if (vouched !== undefined) return vouched;
  const silent = [
    ...(publication === undefined && verifiers.length === 0 ? ['its verifiers'] : []),
    ...(publication !== undefined && !publication.verifiers?.length ? ['readers of its published keys'] : []),
    ...verifiers.filter((one) => one.accepts === undefined || one.hasSilent).map(({ workload }) => workload),
    ...(hasOthers ? ['more workloads than the broker tracks'] : []),
  ];
  if (silent.length === 0) return { algorithm: next };
  throw new Failure(
    'REQUEST_INVALID',
    `verifiers of ${key} must support ${next} before it is used, and no algorithms are stated for ${abbreviateNames(silent)}: check them and record how, as in ${lastmile`keys rotate ${key} --algorithm ${next} --verifiers-checked '…' --reason '…'`}`,
  );
}
