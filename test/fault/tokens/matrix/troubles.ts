/** The ways in which a token half works. */

import { ALL_CALLS, ALWAYS, type Call, type FaultyCryptoki } from '../../../fakes/modules/faulty-cryptoki.ts';
import { SEED } from '../../../fakes/runner/seed.ts';
import { KEYS, KINDS, type Kind } from './load.ts';

export interface Trouble {
  /** Called at the start of each phase, counted from 0. */
  readonly inject: (module: FaultyCryptoki, phase: number) => void;
  /** The kinds of request that can meet it. By default, all. */
  readonly kinds?: readonly Kind[];
  /** The trouble lasts until the broker has replaced the worker. */
  readonly hangs?: true;
  /** The token may end in quarantine. Any other must return by itself, unless a login has failed. */
  readonly answersWrongly?: true;
}

const OPERATIONS: readonly Call[] = ['C_Sign', 'C_Encrypt', 'C_Decrypt', 'C_GenerateRandom'];
const SESSION_CALLS: readonly Call[] = [
  ...OPERATIONS,
  'C_SignInit',
  'C_EncryptInit',
  'C_DecryptInit',
  'C_OpenSession',
  'C_GetSessionInfo',
  'C_Login',
  'C_FindObjectsInit',
  'C_GetAttributeValue',
];
const FOREVER_MS = 3_600_000;
const VENDOR_CODE = '0x80000004';
const MACS: readonly Kind[] = ['mac', 'verify-mac'];
/** The broker checks each encryption with a decryption. */
const DECRYPTIONS: readonly Kind[] = ['encrypt', 'decrypt'];

function once(inject: (module: FaultyCryptoki) => void): Trouble['inject'] {
  return (module, phase) => {
    if (phase === 0) inject(module);
  };
}

function stalls(
  calls: readonly Call[],
  ms: number,
  { oneIn = 1, code }: { oneIn?: number; code?: string } = {},
) {
  return once((module) => {
    for (const call of calls) {
      module.limitToOneIn(call, oneIn, SEED);
      module.stall(call, ms, ALWAYS, code);
    }
  });
}

function fails(calls: readonly Call[], code: string, oneIn = 1) {
  return once((module) => {
    for (const call of calls) {
      module.limitToOneIn(call, oneIn, SEED);
      module.fail(call, code, ALWAYS, OPERATIONS.includes(call) ? 'after' : 'before');
    }
  });
}

function corrupts(call: Call, oneIn: number) {
  return once((module) => {
    module.limitToOneIn(call, oneIn, SEED);
    module.corrupt(call, ALWAYS);
  });
}

/** Limits a fault of C_Sign to signatures or to MACs. */
function only(mechanism: 'CKM_ECDSA' | 'CKM_SHA256_HMAC', inject: Trouble['inject']): Trouble {
  return {
    kinds: mechanism === 'CKM_ECDSA' ? ['sign'] : MACS,
    inject: (module, phase) => {
      module.limitToMechanism('C_Sign', mechanism);
      inject(module, phase);
    },
  };
}

function loses(key: string): Trouble {
  return { inject: once((module) => module.loseKey(key)), kinds: KINDS.filter((kind) => KEYS[kind] === key) };
}

function flaps(code: string): Trouble {
  return { inject: (module, phase) => (phase % 2 === 0 ? module.unplug(code) : module.heal()) };
}

function hangsOnce(call: Call) {
  return once((module) => module.stall(call, FOREVER_MS));
}

export const TROUBLES = {
  'every operation takes 300 ms': { inject: stalls(OPERATIONS, 300) },
  'every operation takes 1.5 s': { inject: stalls(OPERATIONS, 1500) },
  'every operation takes 5 s': { inject: stalls(OPERATIONS, 5000) },
  'every call on a session takes 700 ms': { inject: stalls(SESSION_CALLS, 700) },
  'one operation in 20 takes 5 s': { inject: stalls(OPERATIONS, 5000, { oneIn: 20 }) },
  'every operation fails after 150 ms': { inject: stalls(OPERATIONS, 150, { code: 'CKR_DEVICE_ERROR' }) },
  'every operation fails after 1.5 s': { inject: stalls(OPERATIONS, 1500, { code: 'CKR_DEVICE_ERROR' }) },
  'every operation fails after 5 s': { inject: stalls(OPERATIONS, 5000, { code: 'CKR_DEVICE_ERROR' }) },
  'one signature never returns': { ...only('CKM_ECDSA', hangsOnce('C_Sign')), hangs: true },
  'one MAC never returns': { ...only('CKM_SHA256_HMAC', hangsOnce('C_Sign')), hangs: true },
  'one encryption never returns': { inject: hangsOnce('C_Encrypt'), kinds: ['encrypt'], hangs: true },
  'one decryption never returns': { inject: hangsOnce('C_Decrypt'), kinds: DECRYPTIONS, hangs: true },
  'no call returns': { inject: stalls(ALL_CALLS, FOREVER_MS), hangs: true },

  'one call in 10 fails with CKR_DEVICE_ERROR': { inject: fails(SESSION_CALLS, 'CKR_DEVICE_ERROR', 10) },
  'one call in 2 fails with a vendor code': { inject: fails(SESSION_CALLS, VENDOR_CODE, 2) },
  'one call in 10 finds its session invalid': {
    inject: fails(SESSION_CALLS, 'CKR_SESSION_HANDLE_INVALID', 10),
  },
  'one call in 10 finds the device removed': { inject: fails(SESSION_CALLS, 'CKR_DEVICE_REMOVED', 10) },
  'every signature fails': only('CKM_ECDSA', fails(['C_Sign'], 'CKR_FUNCTION_FAILED')),
  'every signature is refused for its length': only('CKM_ECDSA', fails(['C_Sign'], 'CKR_DATA_LEN_RANGE')),
  'every MAC fails': only('CKM_SHA256_HMAC', fails(['C_Sign'], 'CKR_GENERAL_ERROR')),
  'every encryption fails': { inject: fails(['C_Encrypt'], 'CKR_DEVICE_ERROR'), kinds: ['encrypt'] },
  'every decryption fails': { inject: fails(['C_Decrypt'], 'CKR_DEVICE_ERROR'), kinds: DECRYPTIONS },
  'one decryption in 10 fails': { inject: fails(['C_Decrypt'], 'CKR_GENERAL_ERROR', 10), kinds: DECRYPTIONS },

  'the signing key is gone': loses(KEYS.sign),
  'the AES key is gone': loses(KEYS.encrypt),
  'the MAC key is gone': loses(KEYS.mac),
  'the login ends again and again': { inject: (module) => module.logOut() },
  'the sessions end again and again': { inject: (module) => module.endSessions() },
  'the sessions and the login end again and again': {
    inject: (module) => {
      module.endSessions();
      module.logOut();
    },
  },
  'the device comes and goes with CKR_DEVICE_REMOVED': flaps('CKR_DEVICE_REMOVED'),
  'the device comes and goes with CKR_DEVICE_ERROR': flaps('CKR_DEVICE_ERROR'),
  'the module crashes again and again': {
    inject: (module) => module.crash('C_Sign'),
    kinds: ['sign', ...MACS],
  },

  'every MAC is wrong': { ...only('CKM_SHA256_HMAC', corrupts('C_Sign', 1)), answersWrongly: true },
  'one MAC in 2 is wrong': { ...only('CKM_SHA256_HMAC', corrupts('C_Sign', 2)), answersWrongly: true },
  'one MAC in 10 is wrong': { ...only('CKM_SHA256_HMAC', corrupts('C_Sign', 10)), answersWrongly: true },
  'one signature in 10 is wrong': { ...only('CKM_ECDSA', corrupts('C_Sign', 10)), answersWrongly: true },
  'one ciphertext in 10 is wrong': {
    inject: corrupts('C_Encrypt', 10),
    kinds: ['encrypt'],
    answersWrongly: true,
  },
  'every ciphertext is called invalid': {
    inject: fails(['C_Decrypt'], 'CKR_ENCRYPTED_DATA_INVALID'),
    kinds: DECRYPTIONS,
    answersWrongly: true,
  },
  'one ciphertext in 10 is called invalid': {
    inject: fails(['C_Decrypt'], 'CKR_ENCRYPTED_DATA_INVALID', 10),
    kinds: DECRYPTIONS,
    answersWrongly: true,
  },
} satisfies Record<string, Trouble>;
export type TroubleName = keyof typeof TROUBLES;
