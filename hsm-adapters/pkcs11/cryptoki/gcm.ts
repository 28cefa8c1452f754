/** Arranges the IV of an AES-GCM call as the HSM profile requires. */

import type { Profile } from '../../profiles/profile.ts';
import { gcmMechanism, type Mechanism } from './cryptoki.ts';
import { GCM_IV_BYTES, GCM_TAG_BYTES } from './mechanisms.ts';

type GcmProfile = Pick<Profile, 'gcmIv' | 'gcmIvBytes' | 'gcmMechanism'>;

interface IvAndSealed {
  readonly iv: Uint8Array;
  /** The ciphertext and its tag. */
  readonly sealed: Uint8Array;
}

interface GcmEncryption {
  readonly how: Mechanism;
  /** The length of the output minus that of the plaintext. */
  readonly addedBytes: number;
  split(output: Buffer): IvAndSealed;
}

const NO_IV = new Uint8Array();

export function generatesIv({ gcmIv = 'caller' }: GcmProfile): boolean {
  return gcmIv !== 'caller';
}

/** @param ownIv undefined if the HSM generates the IV */
export function gcmEncryption(
  profile: GcmProfile,
  ownIv: Buffer | undefined,
  aad: Uint8Array,
): GcmEncryption {
  const { gcmIv, gcmIvBytes: ivBytes = GCM_IV_BYTES, gcmMechanism: type } = profile;
  if (gcmIv !== 'prefix' && gcmIv !== 'suffix') {
    // The module overwrites the zeros, at the latest in C_Encrypt. The broker refuses an IV that is still zero.
    const iv = ownIv ?? Buffer.alloc(ivBytes);
    return {
      how: gcmMechanism(iv, aad, type),
      addedBytes: GCM_TAG_BYTES,
      split: (sealed) => ({ iv, sealed }),
    };
  }
  // Luna generates 16 bytes unless ulIvBits asks for fewer.
  const ivBits = gcmIv === 'suffix' && ivBytes < 16 ? 8 * ivBytes : 0;
  return {
    how: gcmMechanism(NO_IV, aad, type, ivBits),
    addedBytes: GCM_TAG_BYTES + ivBytes,
    split: (output) =>
      gcmIv === 'prefix'
        ? { iv: output.subarray(0, ivBytes), sealed: output.subarray(ivBytes) }
        : { iv: output.subarray(-ivBytes), sealed: output.subarray(0, -ivBytes) },
  };
}

/** A mechanism that prepends the IV also expects it there. All others take it as a parameter. */
export function gcmDecryption(
  { gcmIv, gcmIvBytes = GCM_IV_BYTES, gcmMechanism: type }: GcmProfile,
  { iv, sealed, associatedData }: IvAndSealed & { readonly associatedData: Uint8Array },
): { readonly how: Mechanism; readonly input: Uint8Array } {
  if (gcmIv !== 'prefix') return { how: gcmMechanism(iv, associatedData, type), input: sealed };
  // The module would split the input in the wrong place, so an IV of another length needs CKM_AES_GCM.
  if (iv.length !== gcmIvBytes) return { how: gcmMechanism(iv, associatedData), input: sealed };
  return { how: gcmMechanism(NO_IV, associatedData, type), input: Buffer.concat([iv, sealed]) };
}
