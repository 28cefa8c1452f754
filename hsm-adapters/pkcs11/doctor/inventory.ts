/** Reads a module's metadata, slots, tokens and mechanisms without logging in. */

import { type Mechanism, MechanismFlag, Module, type Slot, TokenFlag } from 'graphene-pk11';
import type { Inventory, InventoryMechanism, InventoryToken } from '../../protocol/doctor-frames.ts';
import { CKF } from '../cryptoki/constants.ts';
import { CkrError, toCryptokiError } from '../cryptoki/cryptoki.ts';

/** The values are unverified. graphene reads structures that `cryptoki.ts` lacks, but is too slow for other uses. */
export function readInventory(path: string, libraryParameters: string | undefined): Inventory {
  const module = calling('C_GetFunctionList', () => Module.load(path));
  // pkcs11js drops the last character of libraryParameters, so append a space.
  const parameters = libraryParameters === undefined ? {} : { libraryParameters: `${libraryParameters} ` };
  calling('C_Initialize or C_GetInfo', () => module.initialize({ flags: CKF.OS_LOCKING_OK, ...parameters }));
  try {
    const tokens: InventoryToken[] = [];
    const silentSlots: string[] = [];
    const slots = calling('C_GetSlotList', () => module.getSlots(true));
    for (let at = 0; at < slots.length; at += 1) {
      try {
        tokens.push(readToken(calling('C_GetSlotInfo', () => slots.items(at))));
      } catch (error) {
        silentSlots.push(textOf(error));
      }
    }
    return {
      manufacturer: unpadded(module.manufacturerID),
      library: unpadded(module.libraryDescription),
      libraryVersion: version(module.libraryVersion),
      cryptokiVersion: version(module.cryptokiVersion),
      tokens,
      silentSlots,
    };
  } finally {
    calling('C_Finalize', () => module.finalize());
  }
}

/** graphene's errors name no call, and give every vendor's code as CKR_VENDOR_DEFINED. */
function calling<T>(call: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    const translated = toCryptokiError(call, error);
    throw translated instanceof CkrError ? translated : error;
  }
}

const UNAVAILABLE = 0xffff_ffff;

function readToken(slot: Slot): InventoryToken {
  const token = calling('C_GetTokenInfo', () => slot.getToken());
  const has = (flag: TokenFlag) => (token.flags & flag) !== 0;
  const limit = token.maxSessionCount;
  const mechanisms: InventoryMechanism[] = [];
  const listed = calling('C_GetMechanismList', () => slot.getMechanisms());
  for (let at = 0; at < listed.length; at += 1) {
    mechanisms.push(readMechanism(calling('C_GetMechanismInfo', () => listed.items(at))));
  }
  return {
    label: unpadded(token.label),
    serial: unpadded(token.serialNumber),
    manufacturer: unpadded(token.manufacturerID),
    model: unpadded(token.model),
    firmware: version(token.firmwareVersion),
    initialised: has(TokenFlag.TOKEN_INITIALIZED),
    pinInitialised: has(TokenFlag.USER_PIN_INITIALIZED),
    pinCountLow: has(TokenFlag.USER_PIN_COUNT_LOW),
    pinFinalTry: has(TokenFlag.USER_PIN_FINAL_TRY),
    pinLocked: has(TokenFlag.USER_PIN_LOCKED),
    pinBytes: { least: token.minPinLen, most: token.maxPinLen },
    maxSessions: limit === 0 || limit >= UNAVAILABLE ? undefined : limit,
    mechanisms,
  };
}

const USES = [
  ['encrypt', MechanismFlag.ENCRYPT],
  ['decrypt', MechanismFlag.DECRYPT],
  ['digest', MechanismFlag.DIGEST],
  ['sign', MechanismFlag.SIGN],
  ['verify', MechanismFlag.VERIFY],
  ['generate', MechanismFlag.GENERATE],
  ['generate-pair', MechanismFlag.GENERATE_KEY_PAIR],
  ['wrap', MechanismFlag.WRAP],
  ['unwrap', MechanismFlag.UNWRAP],
  ['derive', MechanismFlag.DERIVE],
] as const;

function readMechanism(mechanism: Mechanism): InventoryMechanism {
  return {
    name:
      mechanism.name === 'unknown'
        ? `0x${mechanism.type.toString(16).padStart(4, '0')}`
        : `CKM_${mechanism.name}`,
    minKeySize: mechanism.minKeySize,
    maxKeySize: mechanism.maxKeySize,
    uses: USES.filter(([, flag]) => (mechanism.flags & flag) !== 0).map(([name]) => name),
  };
}

function textOf(error: unknown): string {
  if (!(error instanceof Error)) return 'not an error';
  return error.message.split('\n', 1)[0] ?? '';
}

function unpadded(text: string): string {
  return text.replace(/[ \0]+$/, '');
}

function version({ major, minor }: { readonly major: number; readonly minor: number }): string {
  return `${major}.${minor}`;
}
