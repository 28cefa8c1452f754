/** Decides which usage flags a key needs for its purpose, and which others give it a second one. */

import type { ObjectAttributes } from './adapter.ts';
import type { KeyPurpose, KeySpec } from './algorithms.ts';

type Flagged = Pick<ObjectAttributes, 'spec' | 'usages' | 'publicUsages'>;

/** What anyone can do with a public key, without the token. */
const PUBLIC_OPERATIONS = ['verify', 'encrypt', 'wrap', 'verify-recover'];

function publicOperations({ type }: KeySpec): readonly string[] {
  return type === 'aes' || type === 'hmac' ? [] : PUBLIC_OPERATIONS;
}

/** Returns the usages that Lastmile's templates set, across both objects of a key pair. */
export function usagesOf(purpose: KeyPurpose): readonly string[] {
  return purpose === 'encrypt' ? ['encrypt', 'decrypt'] : ['sign', 'verify'];
}

/** A signature with message recovery is still a signature. OpenSC sets that flag on every signing key. */
export function isImplied(usage: string, purpose: KeyPurpose): boolean {
  return usage === 'sign-recover' && purpose === 'sign';
}

/** Returns every usage that the purpose does not need, including those that give no power. */
export function unneededUsages({ usages }: Flagged, purpose: KeyPurpose): readonly string[] {
  return usages.filter((usage) => !usagesOf(purpose).includes(usage));
}

/** Returns the usages that let a holder of the PIN use the key for a second purpose. */
export function excessUsages(found: Flagged, purpose: KeyPurpose): readonly string[] {
  return unneededUsages(found, purpose)
    .filter((usage) => found.publicUsages?.includes(usage) !== true)
    .filter((usage) => !isImplied(usage, purpose));
}

/** Both objects of a pair can have CKA_DERIVE. This entry of a stored list says that only the public one does. */
const PUBLIC_DERIVE = 'public-derive';

/** Like `excessUsages`, for the stored list of an as-is import, which may also have flags that give no power. */
export function recordedExcess(
  spec: KeySpec,
  usages: readonly string[],
  purpose: KeyPurpose,
): readonly string[] {
  const publicUsages = [...publicOperations(spec)];
  if (usages.includes(PUBLIC_DERIVE)) publicUsages.push('derive', PUBLIC_DERIVE);
  return excessUsages({ spec, usages, publicUsages }, purpose);
}

/** True if the stored list of an as-is import allows the private or secret object this usage. */
export function isRecorded(usage: string, recorded: readonly string[] = []): boolean {
  if (usage === 'derive' && recorded.includes(PUBLIC_DERIVE)) return false;
  return recorded.includes(usage);
}

/** Returns the usages that the token must allow and does not. The broker performs public key operations itself. */
export function missingUsages({ spec, usages }: Flagged, purpose: KeyPurpose): readonly string[] {
  return usagesOf(purpose)
    .filter((usage) => !publicOperations(spec).includes(usage))
    .filter((usage) => !usages.includes(usage));
}
