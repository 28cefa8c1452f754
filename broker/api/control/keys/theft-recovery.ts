/** Tells an operator what is left to do after the theft of an encryption key's version. */

import type { PolicySet } from '../../../../policy/decision.ts';
import { theftRecoveryOf } from '../../../keys/exposed-versions.ts';
import type { KeyCatalog, KeyVersion } from '../../../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../../keys/lifecycle/min-decrypt-versions.ts';

interface RecoveryServices {
  readonly catalog: Pick<KeyCatalog, 'versions' | 'compromised'>;
  readonly minDecrypt: Pick<MinDecryptVersions, 'of'>;
  readonly policy: () => PolicySet;
}

export function describeRecovery(version: KeyVersion, { catalog, minDecrypt, policy }: RecoveryServices) {
  // Such a key wraps no envelope's data key, and only a record's owner can move the record.
  if (policy().guessLimitOf(version.name) !== undefined) return undefined;
  return theftRecoveryOf(catalog, version, minDecrypt.of(version.name));
}
