/**
 * Simulates vendors' PKCS#11 modules on top of SoftHSM2. The presets follow public documentation and sources; no real
 * device has confirmed them.
 *
 *     const device = new VendorModule(softHsmLibrary, VENDORS.cloudhsm);
 *     // Token configuration: module: device.module, environment: { ...softHsmEnvironment, ...device.environment }
 *     device.set({ failingFunctions: ['C_Sign'], failureCode: 0x8000_0004 }); // Also affects running workers.
 *     device.set({ failingFunctions: undefined });
 *     device.remove();
 *
 * To count calls or wrong PINs as well, pass a FaultyCryptoki's module as the target and merge the environments.
 */

import { execFileSync } from 'node:child_process';
import { chmodSync, closeSync, mkdtempSync, openSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Numbers from the standard, deliberately not shared with the product. Functions are positions in CK_FUNCTION_LIST. */
const NUMBERS = {
  C_GetTokenInfo: 6,
  C_SetPIN: 11,
  C_Login: 18,
  C_CreateObject: 20,
  C_DestroyObject: 22,
  C_GetAttributeValue: 24,
  C_SetAttributeValue: 25,
  C_FindObjectsInit: 26,
  C_EncryptInit: 29,
  C_Encrypt: 30,
  C_DecryptInit: 33,
  C_Decrypt: 34,
  C_SignInit: 42,
  C_Sign: 43,
  C_VerifyInit: 48,
  C_Verify: 49,
  C_GenerateKey: 58,
  C_GenerateKeyPair: 59,
  C_WrapKey: 60,
  C_UnwrapKey: 61,
  C_GenerateRandom: 64,
  CKA_LABEL: 3,
  CKA_KEY_TYPE: 0x100,
  CKA_SENSITIVE: 0x103,
  CKA_WRAP: 0x106,
  CKA_UNWRAP: 0x107,
  CKA_SIGN_RECOVER: 0x109,
  CKA_VERIFY_RECOVER: 0x10b,
  CKA_DERIVE: 0x10c,
  CKA_VALUE_LEN: 0x161,
  CKA_EXTRACTABLE: 0x162,
  CKA_LOCAL: 0x163,
  CKA_NEVER_EXTRACTABLE: 0x164,
  CKA_ALWAYS_SENSITIVE: 0x165,
  CKA_MODIFIABLE: 0x170,
  CKA_COPYABLE: 0x171,
  CKA_ALWAYS_AUTHENTICATE: 0x202,
  CKA_WRAP_WITH_TRUSTED: 0x210,
  CKA_ALLOWED_MECHANISMS: 0x4000_0600,
  CKM_SHA256_HMAC: 0x251,
  CKM_SHA384_HMAC: 0x261,
  CKM_SHA512_HMAC: 0x271,
  CKM_EC_EDWARDS_KEY_PAIR_GEN: 0x1055,
  CKM_EDDSA: 0x1057,
  CKM_AES_GCM: 0x1087,
  CKM_AES_KEY_WRAP: 0x2109,
  CKM_AES_KEY_WRAP_PAD: 0x210a,
} as const;
type Names<Prefix extends string> = readonly Extract<keyof typeof NUMBERS, `${Prefix}_${string}`>[];

interface AllSwitches {
  manufacturer: string;
  library: string;
  model: string;
  /** Replaces the token's serial number. May be empty. */
  serial: string;
  /** Added to C_GetTokenInfo and to every call on a session, like a network round trip. */
  delayMicros: number;
  /** New token objects fail with CKR_DEVICE_MEMORY. */
  full: boolean;
  /** Generation fails with CKR_DEVICE_MEMORY while the token has this many private and secret keys. */
  maxKeys: number;
  /** Further sessions fail with CKR_SESSION_COUNT. */
  sessionsPerProcess: number;
  /** Read-write sessions are refused. */
  writeProtected: boolean;
  /** A key's handle works only in the session that searched last. */
  handlesPerSession: boolean;
  /** These functions fail in a process that has generated no key. */
  failingAfterRestart: Names<'C'>;
  /** These functions return `failureCode`. */
  failingFunctions: Names<'C'>;
  failureCode: number;
  /** Limits the failure to this share of the calls, which `seed` selects. */
  failingPercent: number;
  seed: number;
  /** Limits the failure of C_Sign, C_Verify, C_Encrypt or C_Decrypt to input of exactly this length. */
  failingInputBytes: number;
  /** These functions return CKR_FUNCTION_NOT_SUPPORTED. */
  missingFunctions: Names<'C'>;
  /** Neither listed nor accepted. */
  missingMechanisms: Names<'CKM'>;
  /** Refused in templates and unreadable, with CKR_ATTRIBUTE_TYPE_INVALID. */
  unknownAttributes: Names<'CKA'>;
  /** Refused in templates, but readable. */
  refusedAttributes: Names<'CKA'>;
  /** Accepted in templates, but unreadable. */
  unreadableAttributes: Names<'CKA'>;
  /** Refused only when generating HMAC keys. */
  refusedHmacAttributes: Names<'CKA'>;
  /** Refused only when generating EC and RSA key pairs. */
  refusedEcRsaAttributes: Names<'CKA'>;
  /** The value false fails with CKR_ATTRIBUTE_VALUE_INVALID. */
  trueOnlyAttributes: Names<'CKA'>;
  /** The only value of CKA_PRIVATE that a public key's template may have. */
  publicKeysPrivate: boolean;
  /** Refuses every standard attribute except CKA_LABEL. Create keys directly on the target. */
  labelOnlyTemplates: boolean;
  /** CKA_TOKEN=false is `refused`, or ignored so that the key is `stored`. */
  sessionKeys: 'refused' | 'stored';
  /** Usage flags depend only on the key type, and CKA_ALLOWED_MECHANISMS has the real usage. Generated RSA keys get both. */
  constantFlags: boolean;
  /** CKA_LABEL reads as the key's id. */
  labelIsId: boolean;
  /** A longer label in a search or a new key fails with CKR_DEVICE_ERROR. With 0, only new keys refuse a label. */
  storedLabelBytes: number;
  /** HMAC keys must be generated with a type such as CKK_SHA256_HMAC. */
  typedHmacKeys: boolean;
  /** Ed25519 keys name their curve 1.3.6.1.4.1.11591.15.1. The RFC 8410 name is refused. */
  legacyEdwardsCurve: boolean;
  /**
   * The device generates the IV for encryption. `parameter`: C_Encrypt writes it to the caller's 12 zero bytes. `suffix`:
   * the caller passes no IV, and 16 bytes follow the tag. Decryption takes the IV as a parameter.
   */
  gcmIv: 'parameter' | 'suffix';
  /** A vendor's number for CKM_AES_GCM. */
  gcmMechanism: number;
  /** A vendor's GCM mechanism that takes no IV parameter. A 12-byte IV precedes the ciphertext, in both directions. */
  prefixGcmMechanism: number;
  /** The result of decrypting with a wrong GCM tag. SoftHSM2 returns CKR_GENERAL_ERROR. */
  badTagCode: number;
  /** Adds RSA-OAEP decryption with SHA-256, which SoftHSM2 lacks. */
  oaepSha256: boolean;
  /** Reports CKA_VALUE_LEN of keys that this process unwrapped, which SoftHSM2 does not. */
  unwrappedLength: boolean;
  aesKwpMechanism: number;
  aesKwMechanism: number;
  /** Longer input to EdDSA, HMAC and encryption fails with `tooLongCode`. */
  maxMessageBytes: number;
  tooLongCode: number;
  readWriteSessionsOnly: boolean;
  /** The PIN is that of Luna's Crypto User, who cannot create, change or destroy objects. It is wrong for CKU_USER. */
  cryptoUser: boolean;
  /** The token lacks CKF_LOGIN_REQUIRED and refuses C_Login. The module logs in to its target with this PIN. */
  implicitPin: string;
  /** Delays C_GenerateKeyPair. */
  generationSeconds: number;
  /** While one process is logged in, C_Login fails in others with CKR_USER_ANOTHER_ALREADY_LOGGED_IN. */
  sharedLogin: boolean;
  /** A session can use keys and C_GenerateRandom only after its own C_Login. */
  loginPerSession: boolean;
  /** The result of every failed C_Login, including one with a wrong PIN. */
  loginFailureCode: number;
  /** The firmware version that the token reports, as major × 100 + minor. */
  firmware: number;
  /** Reading these returns CKR_OK and no value. */
  unavailableAttributes: Names<'CKA'>;
  /** Reading these returns `failureCode`. */
  failingAttributes: Names<'CKA'>;
  /** Reading CKA_KEY_TYPE of an HMAC key returns CKR_FUNCTION_FAILED. */
  hiddenHmacType: boolean;
  /** Ed25519's curve must be named `edwards25519`. */
  namedEdwardsCurve: boolean;
  /** When CKA_UNWRAP in its template turns a generated RSA key into a wrap key. */
  rsaWrapKeys: 'if-present' | 'if-true';
  /** IDs and labels must be `plain`: up to 128 letters, digits and `-_.`. `encoded` also allows any 62 bytes. */
  names: 'plain' | 'encoded';
  /** A public key cannot be destroyed, and disappears with its private key. */
  publicKeyViews: boolean;
  /** C_GenerateKey creates the key, but returns the handle of the previous one. */
  staleHandles: boolean;
  /** The result of decrypting a damaged RSA-OAEP ciphertext. */
  badOaepCode: number;
  /** The CKA_ID, as text, of a key that the user may read but not use. Using it returns `deniedCode`. */
  deniedKey: string;
  deniedCode: number;
  /** C_GenerateRandom returns CKR_ARGUMENTS_BAD outside these lengths. */
  minRandomBytes: number;
  maxRandomBytes: number;
}
export type Switches = { readonly [Name in keyof AllSwitches]?: AllSwitches[Name] | undefined };

const EDDSA = ['CKM_EC_EDWARDS_KEY_PAIR_GEN', 'CKM_EDDSA'] as const;
const HMAC = ['CKM_SHA256_HMAC', 'CKM_SHA384_HMAC', 'CKM_SHA512_HMAC'] as const;
const AES_KEY_WRAP = ['CKM_AES_KEY_WRAP', 'CKM_AES_KEY_WRAP_PAD'] as const;
const CKR_ARGUMENTS_BAD = 7;
const CKR_DATA_LEN_RANGE = 0x21;
const CKR_DEVICE_ERROR = 0x30;
const CKR_USER_NOT_LOGGED_IN = 0x101;
const CKR_USER_TYPE_INVALID = 0x103;
const CKR_FUNCTION_REJECTED = 0x200;

const luna = {
  manufacturer: 'SafeNet, Inc.',
  library: 'Chrystoki',
  model: 'LunaSA 7',
  oaepSha256: true,
  legacyEdwardsCurve: true,
  missingMechanisms: AES_KEY_WRAP,
  aesKwpMechanism: 0x8000_0171,
  aesKwMechanism: 0x8000_0170,
  unwrappedLength: true,
} as const satisfies Switches;

export const VENDORS = {
  cloudhsm: {
    manufacturer: 'AWS CloudHSM',
    library: 'CloudHSM PKCS#11',
    model: 'hsm2m.medium',
    oaepSha256: true,
    missingFunctions: ['C_SetPIN', 'C_SetAttributeValue'],
    missingMechanisms: [...EDDSA, 'CKM_AES_KEY_WRAP_PAD'],
    unknownAttributes: ['CKA_COPYABLE', 'CKA_SIGN_RECOVER', 'CKA_VERIFY_RECOVER', 'CKA_ALWAYS_AUTHENTICATE'],
    trueOnlyAttributes: ['CKA_MODIFIABLE'],
    publicKeysPrivate: true,
    gcmIv: 'parameter',
    prefixGcmMechanism: 0x8000_1087,
    aesKwpMechanism: 0x8000_216f,
    aesKwMechanism: 0x8000_2109,
    unwrappedLength: true,
    maxMessageBytes: 16_224,
    tooLongCode: CKR_DATA_LEN_RANGE,
    readWriteSessionsOnly: true,
  },
  luna,
  lunaFips: { ...luna, missingMechanisms: [...AES_KEY_WRAP, ...EDDSA], gcmIv: 'suffix' },
  nshield: {
    manufacturer: 'nCipher Corp. Ltd',
    library: 'nCipher PKCS#11',
    model: '',
    oaepSha256: true,
    publicKeysPrivate: false,
    // HMAC needs vendor-defined key types, which are not simulated.
    missingMechanisms: HMAC,
    aesKwpMechanism: 0x210b,
  },
  yubihsm: {
    manufacturer: 'Yubico (www.yubico.com)',
    library: 'YubiHSM PKCS#11 Library',
    model: 'YubiHSM',
    oaepSha256: true,
    missingFunctions: ['C_SetPIN'],
    missingMechanisms: ['CKM_AES_GCM', ...AES_KEY_WRAP],
    refusedEcRsaAttributes: ['CKA_WRAP_WITH_TRUSTED'],
    refusedHmacAttributes: ['CKA_WRAP_WITH_TRUSTED', 'CKA_VALUE_LEN'],
    sessionKeys: 'refused',
    typedHmacKeys: true,
    namedEdwardsCurve: true,
    rsaWrapKeys: 'if-present',
    badOaepCode: CKR_DEVICE_ERROR,
    deniedCode: CKR_FUNCTION_REJECTED,
    // Firmware 2.4.0.
    firmware: 240,
    maxMessageBytes: 2019,
    tooLongCode: CKR_ARGUMENTS_BAD,
  },
  kmsp11: {
    manufacturer: 'Google',
    library: 'Cryptoki Library for Cloud KMS',
    model: 'Cloud KMS Token',
    oaepSha256: true,
    serial: '0000000000000000',
    missingFunctions: ['C_SetPIN', 'C_CreateObject', 'C_SetAttributeValue', 'C_WrapKey', 'C_UnwrapKey'],
    missingMechanisms: [...EDDSA, 'CKM_AES_GCM', ...AES_KEY_WRAP],
    labelOnlyTemplates: true,
    typedHmacKeys: true,
    gcmMechanism: 0x8001_e101,
    badTagCode: CKR_DEVICE_ERROR,
    deniedCode: CKR_DEVICE_ERROR,
    publicKeyViews: true,
    firmware: 0,
    minRandomBytes: 8,
    maxRandomBytes: 1024,
    gcmIv: 'parameter',
  },
  nethsm: {
    manufacturer: 'Nitrokey',
    library: 'Nitrokey NetHSM PKCS#11 library',
    model: 'NetHSM',
    oaepSha256: true,
    serial: 'unknown',
    missingFunctions: ['C_SetAttributeValue', 'C_VerifyInit', 'C_WrapKey', 'C_UnwrapKey'],
    missingMechanisms: ['CKM_AES_GCM', ...HMAC, ...AES_KEY_WRAP],
    unavailableAttributes: ['CKA_COPYABLE'],
    names: 'plain',
    loginPerSession: true,
    loginFailureCode: CKR_USER_TYPE_INVALID,
    badOaepCode: CKR_DEVICE_ERROR,
    deniedCode: CKR_USER_NOT_LOGGED_IN,
    maxRandomBytes: 1024,
    sessionKeys: 'stored',
    constantFlags: true,
    labelIsId: true,
  },
} as const satisfies Record<string, Switches>;
export type Vendor = keyof typeof VENDORS;

/** `VENDORS` follows yubihsm_pkcs11 2.6.0 and nethsm-pkcs11 2.0.0. These follow 2.7.2 to 2.8.0, and 2.2.0. */
export const NEWER_MODULES = {
  yubihsm: { ...VENDORS.yubihsm, rsaWrapKeys: 'if-true', hiddenHmacType: true },
  nethsm: { ...VENDORS.nethsm, names: 'encoded' },
} as const satisfies Record<string, Switches>;

/** nethsm-pkcs11 3.0 passes labels to the device. */
export const NETHSM_3 = {
  software4: { ...NEWER_MODULES.nethsm, labelIsId: false, storedLabelBytes: 0 },
  software5: { ...NEWER_MODULES.nethsm, labelIsId: false, storedLabelBytes: 32 },
} as const satisfies Record<string, Switches>;

const RECORDS = 96;
const RECORD_BYTES = 256;

export class VendorModule {
  readonly module: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-vendor-'));
  readonly #file: number;
  /** Each switch keeps its record, so that changing one never disturbs a concurrent read of another. */
  readonly #names: string[] = [];

  /** @throws if there is no C compiler */
  constructor(target: string, switches: Switches = {}) {
    // Workers run as other users.
    chmodSync(this.#directory, 0o755);
    this.module = join(this.#directory, 'vendor.so');
    const source = fileURLToPath(new URL('vendor-cryptoki.c', import.meta.url));
    const options = ['-shared', '-fPIC', '-Wall', '-Werror', '-Wl,-Bsymbolic'];
    execFileSync('gcc', [...options, '-o', this.module, source, '-ldl', '-lpthread']);
    const path = join(this.#directory, 'switches');
    writeFileSync(path, Buffer.alloc(RECORDS * RECORD_BYTES));
    chmodSync(path, 0o644);
    this.#file = openSync(path, 'r+');
    this.environment = { VENDOR_TARGET: target, VENDOR_SWITCHES: path };
    this.set(switches);
  }

  /** Changes the named switches for every process that uses the module. `undefined` turns a switch off. */
  set(switches: Switches): void {
    for (const [name, value] of Object.entries(switches)) {
      if (!this.#names.includes(name)) this.#names.push(name);
      const record = Buffer.alloc(RECORD_BYTES);
      if (value !== undefined) record.write(`${name}=${encode(value)}`, 0, RECORD_BYTES - 1);
      writeSync(this.#file, record, 0, RECORD_BYTES, this.#names.indexOf(name) * RECORD_BYTES);
    }
  }

  remove(): void {
    closeSync(this.#file);
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

function encode(value: AllSwitches[keyof AllSwitches]): string {
  if (typeof value === 'object') return value.map((name) => NUMBERS[name]).join(' ');
  return String(typeof value === 'boolean' ? Number(value) : value);
}
