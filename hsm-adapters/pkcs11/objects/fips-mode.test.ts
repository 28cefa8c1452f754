import { expect, test } from 'vitest';
import { PROFILES } from '../../profiles/profiles.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { modeOf } from './fips-mode.ts';

const NIST_CMVP = 1;
const COMMON_CRITERIA = 2;

type Found = Readonly<Record<number, number>>;

/** Fakes the result of a search for validation objects. Undefined makes the search fail. */
function modeWith(
  found: readonly Found[] | undefined,
  refusals = 0,
): { readonly mode: string; readonly open: number } {
  let open = 0;
  const cryptoki = {
    openSession: () => {
      open += 1;
      return Buffer.alloc(8);
    },
    closeSession: () => {
      open -= 1;
    },
    findObjects: () => {
      if (found === undefined) throw new CkrError(ckr('CKR_ATTRIBUTE_VALUE_INVALID'), 'C_FindObjectsInit');
      if (refusals-- > 0) throw new CkrError(ckr('CKR_FUNCTION_FAILED'), 'C_FindObjectsInit');
      return found;
    },
    attribute: (_session: unknown, object: Found, type: number) => {
      const value = object[type];
      if (value === undefined) return undefined;
      const bytes = Buffer.alloc(8);
      bytes.writeBigUInt64LE(BigInt(value));
      return bytes;
    },
  } as unknown as Cryptoki;
  const mode = modeOf(cryptoki, Buffer.alloc(8) as unknown as SlotHandle, PROFILES.get('generic')!);
  return { mode, open };
}

const validatedBy = (authority: number): Found => ({
  [CKA.CLASS]: CKO.VALIDATION,
  [CKA.VALIDATION_AUTHORITY_TYPE]: authority,
});

test('reports the FIPS mode of a busy token', () => {
  expect(modeWith([validatedBy(NIST_CMVP)], 2).mode).toBe('fips');
});

test.each([
  ['validations include NIST', [validatedBy(COMMON_CRITERIA), validatedBy(NIST_CMVP)], 'fips'],
  ['validations exclude NIST', [validatedBy(COMMON_CRITERIA)], 'unknown'],
  ['there are no validation objects', [], 'unknown'],
  ['the search returns keys instead', [{ [CKA.CLASS]: CKO.PRIVATE_KEY }], 'unknown'],
  ['the search fails', undefined, 'unknown'],
])('reports the FIPS mode and closes its session when %s', (_, found, mode) => {
  expect(modeWith(found)).toEqual({ mode, open: 0 });
});
