/** Whether the next version of a key may have another algorithm: those who verify with the key have to know it before. */

import type { PolicySet } from '../../../../policy/decision.ts';
import { lastmile } from '../../../advice/command.ts';
import { Failure } from '../../../failure/failure.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import { nextKey } from '../../../keys/new-key-request.ts';
import { bounded } from '../operator-methods.ts';

interface Asked {
  readonly key: string;
  /** Empty: the same. */
  readonly algorithm: string;
  /** How the operator knows that verifiers take it. */
  readonly verifiersChecked: string;
}

/**
 * What the entry, and people who have to agree, are told of it; nothing where the algorithm stays.
 *
 * @throws Failure REQUEST_INVALID when it is none for the key, a verifier of its publication does not take it, or nobody has
 *   looked; CONFLICT when the next version is made already, for another one
 */
export function nextAlgorithm(
  { catalog, policy }: { readonly catalog: Pick<KeyCatalog, 'versions'>; readonly policy: () => PolicySet },
  { key, algorithm, verifiersChecked }: Asked,
): { readonly algorithm?: string; readonly verifiersChecked?: string } {
  const newest = catalog.versions(key).at(-1);
  if (algorithm === '' || newest === undefined) return {};
  const [next] = nextKey(newest, algorithm).algorithms;
  const { algorithms, id, state } = newest;
  if (next === undefined || algorithms.includes(next)) return {};
  if (state === 'pre-activation')
    throw new Failure('CONFLICT', `${id} is prepared already, for ${algorithms.join(', ')}`);
  for (const { audience, algorithms: taken } of policy().keyTerms(key)?.publication?.verifiers ?? []) {
    if (!taken.includes(next))
      throw new Failure(
        'REQUEST_INVALID',
        `${audience} takes ${taken.join(', ')} and not ${next}, as \`verifiers\` of the policy says`,
      );
  }
  if (verifiersChecked === '')
    throw new Failure(
      'REQUEST_INVALID',
      `whoever verifies with ${key} has to know ${next} before it is used: look, and say how you know, as in ${lastmile`keys rotate ${key} --algorithm ${next} --verifiers-checked '…' --reason '…'`}`,
    );
  return { algorithm: next, verifiersChecked: bounded(verifiersChecked) };
}
