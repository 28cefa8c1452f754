/** Recognises the keys that may control funds. A rotation changes a wallet's address, so no wildcard may start one. */

import type { KeyPolicy, PolicySet } from '../decision.ts';

interface SigningSettings {
  readonly algorithms: readonly string[];
  readonly rawSigning?: boolean | undefined;
}

export const WALLET_ALGORITHM = 'ES256K';

/** True for a secp256k1 key that can sign a transaction's digest. It needs no rule yet, as a cold wallet has none. */
export function isWalletKey(
  policy: Pick<PolicySet, 'takesRawSigning'>,
  key: string,
  { algorithms, rawSigning }: SigningSettings,
): boolean {
  if (!algorithms.includes(WALLET_ALGORITHM)) return false;
  return rawSigning === true || policy.takesRawSigning(key);
}

/** Returns the key's entry, without its schedule if it matches a wallet key only by a wildcard. */
export function rotationTerms(
  policy: Pick<PolicySet, 'keyTerms' | 'takesRawSigning'>,
  key: string,
  current: SigningSettings | undefined,
): KeyPolicy | undefined {
  const terms = policy.keyTerms(key);
  if (terms === undefined || current === undefined) return terms;
  if (!isWalletKey(policy, key, current)) return terms;
  if (terms.keys?.some(({ text }) => text === key)) return terms;
  return withoutAutomaticRotation(terms);
}

export function withoutAutomaticRotation(terms: KeyPolicy): KeyPolicy {
  return { ...terms, rotation: { ...terms.rotation, everyMs: undefined, afterUses: undefined } };
}
