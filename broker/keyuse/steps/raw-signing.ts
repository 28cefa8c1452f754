/** Keeps typed and raw signing apart. Raw bytes could encode anything, such as a JWT or a certificate that no rule allows. */

import { RAW_SIGNING_DENIED, RAW_SIGNING_ENDED } from '../../../policy/decision.ts';
import { FACTS_TYPE } from '../../../policy/operations.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { Permitted } from '../use.ts';
import type { StepParts } from './parts.ts';

/** Returns why the key refuses this raw signature, for operators. Undefined if it does not, or for another operation. */
export function rawSigningRefusal(
  { policy, typedKeys }: StepParts,
  { operation, key, version }: Permitted,
): string | undefined {
  if (operation !== 'sign' || version?.rawSigning === true) return undefined;
  if (typedKeys.has(key)) return RAW_SIGNING_ENDED;
  return policy().takesRawSigning(key) ? undefined : RAW_SIGNING_DENIED;
}

/** Marks the key before its first typed signature. Returns undefined if there is nothing to wait for. @throws Failure */
export function markTypedKey(
  parts: StepParts,
  { operation, key, version }: Permitted,
): Promise<void> | undefined {
  if (FACTS_TYPE[operation] === undefined || version?.rawSigning === true) return undefined;
  return mark(parts, key);
}

/** Marks a key that has signed a CRL. No revocation may wait for the write: if it fails, the next CRL or start repeats it. */
export function markCrlKey(parts: StepParts, { name, rawSigning }: KeyVersion): void {
  if (!rawSigning) mark(parts, name)?.catch(() => undefined);
}

function mark({ policy, typedKeys }: StepParts, key: string): Promise<void> | undefined {
  // The other members may have removed the typed rule while this one is cut off. A `sign` rule would then apply there.
  return typedKeys.mark(key, () => policy().hasSignRule(key));
}
