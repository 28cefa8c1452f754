/** Maps CKR_ return codes to their names and to adapter reasons. */

import type { AdapterReason, Performed } from '../../adapter.ts';
import { RETURN_CODES } from '../../profiles/return-codes.ts';

/** The phase that returned a code. `before` is C_*Init or earlier. `run` is the call that uses the key. */
export type CallPhase = 'before' | 'run';

interface CkrMeaning {
  readonly name: string;
  readonly reason: AdapterReason;
  /** True if PKCS#11 v3.1, section 5.1 requires detection before the key is used, so the operation did not run. */
  readonly beforeUse: boolean;
}

const MEANINGS: ReadonlyMap<number, CkrMeaning> = new Map(
  RETURN_CODES.map(([code, name, reason, beforeUse]) => [
    code,
    { name, reason, beforeUse: beforeUse === 'before-use' },
  ]),
);

const CODES: ReadonlyMap<string, number> = new Map(RETURN_CODES.map(([code, name]) => [name, code]));

/** All standard codes in the table. CKR_OK is not included. */
export const CKR_CODES: readonly number[] = RETURN_CODES.map(([code]) => code);

/** Returns the code for a CKR_ name. Throws for an unknown name, so that a typo cannot go unnoticed. */
export function ckr(name: string): number {
  const code = CODES.get(name);
  if (code === undefined) throw new RangeError(`no such code: \`${name}\``);
  return code;
}

/** Returns the standard name of a code, or the number in hex for vendor and unknown codes. */
export function ckrName(code: number): string {
  const known = MEANINGS.get(code);
  if (known !== undefined) return known.name;
  // pkcs11js returns codes as doubles, which lose digits above 2^53. Print no number instead of a wrong one.
  if (!Number.isSafeInteger(code)) return 'CKR_VENDOR_DEFINED';
  return `0x${code.toString(16).padStart(8, '0')}`;
}

export function ckrReason(code: number): AdapterReason {
  return MEANINGS.get(code)?.reason ?? 'INVARIANT_BROKEN';
}

export function ckrPerformed(code: number, phase: CallPhase): Performed {
  if (phase === 'before') return 'no';
  return MEANINGS.get(code)?.beforeUse === true ? 'no' : 'unknown';
}
