/**
 * Holds `decrypt-raw` to the terms of a rule for `decrypt`. It reads Lastmile's own ciphertexts too: an RSA block needs
 * no header, and the caller can rebuild the associated data of an adopted AES version.
 */

import { operandsOf } from '../condition/operands.ts';
import type { Operation } from '../operations.ts';
import type { LoadedRule } from './load-rule.ts';

type Rule = Pick<LoadedRule, 'operations'>;

/** Only these fields of `request` are the same if one ciphertext is read in both ways. */
const READS_OTHER_FIELD = /\brequest\b(?!\.(?:version|algorithm)\b)/;

/** True if the rule's terms hold for `decrypt-raw`, although it does not allow that. */
export function holdsOnlyAsDecrypt({ operations }: Rule): boolean {
  return operations.includes('decrypt') && !operations.includes('decrypt-raw');
}

/** Returns the operations for which the terms of a strict rule hold. Verification releases nothing. */
export function heldOperations(rule: Rule): Operation[] {
  const listed = rule.operations.filter((operation) => operation !== 'verify');
  return holdsOnlyAsDecrypt(rule) ? [...listed, 'decrypt-raw'] : listed;
}

export function differsForRaw(condition: string): boolean {
  return READS_OTHER_FIELD.test(condition);
}

/** Returns a rule that matches each raw decryption of a ciphertext that `rule` covers. */
export function asRawDecryption(rule: LoadedRule): LoadedRule {
  const { dynamic } = rule;
  if (dynamic?.when === undefined) return { ...rule, operations: ['decrypt-raw'] };
  const tests = operandsOf(dynamic.when, '&&').filter((test) => !differsForRaw(test));
  // The line break ends a comment.
  const when = tests.map((test) => `(${test}\n)`).join(' && ');
  return { ...rule, operations: ['decrypt-raw'], dynamic: { ...dynamic, when: when || undefined } };
}
