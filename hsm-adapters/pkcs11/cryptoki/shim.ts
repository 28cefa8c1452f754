/** Loads Lastmile's own add-on, which deploy/launcher/addon.cjs builds from hsm-adapters/pkcs11/cryptoki/shim.c. */

import { fileURLToPath } from 'node:url';
import type { Profile } from '../../profiles/profile.ts';

/** The values of `enum operation` in shim.c. */
export const OPERATIONS = {
  C_Sign: 0,
  C_Encrypt: 1,
  C_Decrypt: 2,
  C_GenerateRandom: 3,
  C_OpenSession: 4,
  C_CloseSession: 5,
  C_GetTokenInfo: 6,
  function: 7,
} as const;

/** Indexes in CK_FUNCTION_LIST, for the operation `function`. Its `input` is a `struct` of `ARGUMENT_WORDS` words. */
export const FUNCTIONS = {
  C_GetSlotInfo: 5,
  C_GetTokenInfo: 6,
  C_OpenSession: 12,
  C_CloseSession: 13,
  C_GetSessionInfo: 15,
  C_CreateObject: 20,
  C_DestroyObject: 22,
  C_GetAttributeValue: 24,
  C_SetAttributeValue: 25,
  C_FindObjectsInit: 26,
  C_FindObjects: 27,
  C_FindObjectsFinal: 28,
  C_SignInit: 42,
  C_GenerateKey: 58,
  C_GenerateKeyPair: 59,
  C_WrapKey: 60,
  C_UnwrapKey: 61,
} as const;
export type FunctionName = keyof typeof FUNCTIONS;
export const ARGUMENT_WORDS = 8;
export const WORD_BYTES = 8;

/** A CK_ULONG, or a pointer to the bytes. */
export type Word = number | bigint | Uint8Array;

/**
 * Makes a call on a pool thread, preceded by its C_*Init if it has one. The caller must keep every buffer alive until
 * `done` runs.
 *
 * @param target the session, the slot or the index of a function
 * @param argument the key, or the flags of a new session
 * @param words the mechanism type, then at most six CK_ULONGs of its parameter. Exactly six mean CK_GCM_PARAMS, whose
 * pointers are set to `iv` and `aad`.
 */
export type StartCall = (
  done: (ckr: number, length: number, initFailed: boolean) => void,
  operation: number,
  target: Buffer | number,
  argument?: Buffer | number,
  output?: Buffer,
  input?: Uint8Array,
  words?: readonly number[],
  iv?: Uint8Array,
  aad?: Uint8Array,
) => void;

/** Loaded as a PKCS#11 module, the shim returns the functions of the last `loadModule`. */
export const SHIM_PATH: string = fileURLToPath(new URL('../../../native/shim.node', import.meta.url));

// Loaded on import, because a worker drops the permission to load add-ons before it loads the module.
const shim = {
  exports: {} as {
    load(path: string, deepBind: boolean, locksSessions: boolean): StartCall;
    addressOf(bytes: Uint8Array): bigint;
  },
};
process.dlopen(shim, SHIM_PATH);

/**
 * Loads a PKCS#11 module for the life of the process, so that it uses the libraries that it links instead of those in
 * Node's executable. The first load decides that. Call this before graphene's `Module.load(path)`, which then gets the
 * same library. `Cryptoki.load` calls it itself.
 */
export function loadModule(
  path: string,
  profile?: Partial<Pick<Profile, 'deepBind' | 'sessions'>>,
): StartCall {
  // Other modules open sessions concurrently, because each call can take a round trip to the HSM.
  const locksSessions = profile?.sessions?.threads === 'serialised';
  return shim.exports.load(path, profile?.deepBind !== false, locksSessions);
}

/** Lays out a C structure of `words` words. Its `fields` keep alive the buffers that it points to. */
export function struct(
  fields: readonly Word[],
  words: number = fields.length,
): Buffer & { readonly fields: readonly Word[] } {
  const bytes = Buffer.alloc(words * WORD_BYTES);
  for (const [at, field] of fields.entries()) {
    const value = typeof field === 'object' ? shim.exports.addressOf(field) : BigInt(field);
    bytes.writeBigUInt64LE(value, at * WORD_BYTES);
  }
  return Object.assign(bytes, { fields });
}
