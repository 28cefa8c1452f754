/** Lists the operations with which a caller gets what a deny rule denies under another name. */

import { isRsaEncryption } from '../../hsm-adapters/algorithms.ts';
import { coveredOperations, OPERATION_ALGORITHMS, type Operation, TYPED_OPERATIONS } from '../operations.ts';
import type { LoadedRule } from './load-rule.ts';
import { isTypedOnlyRule } from './typed-only.ts';

interface Equivalence {
  readonly denied: readonly Operation[];
  readonly open: readonly Operation[];
  /** Completes "which …". */
  readonly why: string;
  holdsFor?(rule: LoadedRule): boolean;
  holdsWith?(algorithm: string): boolean;
}

const EQUIVALENCES: readonly Equivalence[] = [
  {
    denied: ['sign'],
    open: TYPED_OPERATIONS,
    why: 'can also sign with the key',
    holdsFor: (rule) => !isTypedOnlyRule(rule),
  },
  // The policy does not show which keys were created with `--raw-signing`.
  { denied: TYPED_OPERATIONS, open: ['sign'], why: 'can sign the same bytes' },
  { denied: ['encrypt'], open: ['generate-data-key', 're-encrypt'], why: 'can also encrypt under the key' },
  { denied: ['generate-data-key'], open: ['encrypt'], why: 'can wrap a data key' },
  // Otherwise the new ciphertext is denied like the old one, and re-encryption reveals no plaintext.
  {
    denied: ['decrypt'],
    open: ['re-encrypt'],
    why: 'can move a ciphertext to a version that the rule does not deny',
    holdsFor: ({ algorithms, dynamic }) =>
      algorithms !== undefined || /\b(?:version|algorithm)\b/.test(dynamic?.when ?? ''),
  },
  {
    denied: ['decrypt-raw'],
    open: ['decrypt', 're-encrypt'],
    why: "can read a raw RSA block behind Lastmile's header",
    holdsFor: ({ operations }) => !operations.includes('decrypt'),
    holdsWith: isRsaEncryption,
  },
  { denied: ['verify-mac'], open: ['mac'], why: 'can compute the tag to compare' },
];

/** An operation that a deny rule neither lists nor excepts, although it does what `denied` does. */
export interface Loophole {
  readonly denied: Operation;
  readonly operation: Operation;
  readonly algorithms: readonly string[];
  readonly why: string;
}

export function loopholesOf(rule: LoadedRule): Loophole[] {
  const declared = [...coveredOperations(rule), ...(rule.exceptOperations ?? [])];
  return EQUIVALENCES.flatMap(({ denied: candidates, open, why, holdsFor, holdsWith }) => {
    const denied = candidates.find((operation) => rule.operations.includes(operation));
    if (denied === undefined || holdsFor?.(rule) === false) return [];
    const algorithms = algorithmsOf(rule, denied).filter((name) => holdsWith?.(name) ?? true);
    if (algorithms.length === 0) return [];
    return open
      .filter((operation) => !declared.includes(operation))
      .map((operation) => ({ denied, operation, algorithms, why }));
  });
}

/** Returns the algorithms with which the rule matches the operation. */
export function algorithmsOf({ algorithms }: LoadedRule, operation: Operation): readonly string[] {
  return OPERATION_ALGORITHMS[operation].filter((name) => algorithms?.includes(name) ?? true);
}
