/** Speaks p11-kit RPC to the agent byte by byte, and stands in for the broker behind it. */

import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { vi } from 'vitest';
import { CKR } from '../../../broker/client/agent/pkcs11/errors.ts';
import { type LastmileClient, LastmileError } from '../../../broker/client/client.ts';
import { assertValid } from '../../../broker/client/verification.ts';

export const u32 = (value: number) => Buffer.from(value.toString(16).padStart(8, '0'), 'hex');
export const u64 = (value: number) => Buffer.from(value.toString(16).padStart(16, '0'), 'hex');
const counted = (value: Buffer) => Buffer.concat([u32(value.length), value]);
export const ay = (value: Buffer | string) => Buffer.concat([Buffer.of(1), counted(Buffer.from(value))]);

/** The id and request signature of each call, from p11-kit's rpc-message.h. */
export const CALLS = {
  Initialize: [1, 'ayyay'],
  Finalize: [2, ''],
  GetInfo: [3, ''],
  GetSlotList: [4, 'yfu'],
  GetSlotInfo: [5, 'u'],
  GetTokenInfo: [6, 'u'],
  GetMechanismList: [7, 'ufu'],
  GetMechanismInfo: [8, 'uu'],
  OpenSession: [10, 'uu'],
  CloseSession: [11, 'u'],
  GetSessionInfo: [13, 'u'],
  Login: [18, 'uuay'],
  Logout: [19, 'u'],
  DestroyObject: [22, 'uu'],
  GetAttributeValue: [24, 'uufA'],
  FindObjectsInit: [26, 'uaA'],
  FindObjects: [27, 'ufu'],
  FindObjectsFinal: [28, 'u'],
  DecryptInit: [33, 'uMu'],
  DigestInit: [37, 'uM'],
  Digest: [38, 'uayfy'],
  DigestUpdate: [39, 'uay'],
  DigestFinal: [41, 'ufy'],
  SignInit: [42, 'uMu'],
  Sign: [43, 'uayfy'],
  SignUpdate: [44, 'uay'],
  SignFinal: [45, 'ufy'],
  VerifyInit: [48, 'uMu'],
  Verify: [49, 'uayay'],
  VerifyUpdate: [50, 'uay'],
  VerifyFinal: [51, 'uay'],
  GenerateKeyPair: [59, 'uMaAaA'],
  SeedRandom: [63, 'uay'],
  GenerateRandom: [64, 'ufy'],
} as const;
export const HANDSHAKE = [ay('PRIVATE-GNOME-KEYRING-PKCS11-PROTOCOL-V-1'), Buffer.of(0), ay('\0')];

/** A number is encoded as CK_ULONG. */
export function message(name: keyof typeof CALLS, ...args: readonly (Buffer | number)[]): Buffer {
  const [id, signature] = CALLS[name];
  const encoded = args.map((arg) => (typeof arg === 'number' ? u64(arg) : arg));
  return Buffer.concat([u32(id), counted(Buffer.from(signature)), ...encoded]);
}

export function frame(code: number, body: Buffer): Buffer {
  return Buffer.concat([u32(code), u32(6), u32(body.length), Buffer.from('client'), body]);
}

export const mechanism = (type: number, parameter = u32(0xffffffff)) => Buffer.concat([u32(type), parameter]);

export function template(objectClass: number, label?: string): Buffer {
  const attribute = (type: number, length: number, value: Buffer) =>
    Buffer.concat([u32(type), Buffer.of(1), u32(length), value]);
  const labels = label === undefined ? [] : [attribute(3, label.length, counted(Buffer.from(label)))];
  return Buffer.concat([u32(1 + labels.length), attribute(0, 8, u64(objectClass)), ...labels]);
}

/** `result` is the name of the return value without `CKR_`. */
export function parseReply(body: Buffer): { result: string; values: Buffer } {
  const values = body.subarray(8 + body.readUInt32BE(4));
  const code = body.readUInt32BE(0) === 0 ? values.readUInt32BE(4) : 0;
  return { result: Object.entries(CKR).find(([, value]) => value === code)![0], values };
}

/** Connects and negotiates the version, but does not call C_Initialize. */
export async function connectRpc(path: string) {
  const socket = connect(path);
  socket.write(Buffer.of(2));
  const [version] = await once(socket, 'data');
  const waiting = new Map<number, (body: Buffer) => void>();
  let [input, lastCode] = [Buffer.alloc(0), 15];
  socket.on('error', () => socket.destroy());
  socket.on('data', (chunk: Buffer) => {
    input = Buffer.concat([input, chunk]);
    while (input.length >= 12 && input.length >= 12 + input.readUInt32BE(8)) {
      const end = 12 + input.readUInt32BE(8);
      waiting.get(input.readUInt32BE(0))?.(input.subarray(12, end));
      input = input.subarray(end);
    }
  });
  const send = (body: Buffer, write = (bytes: Buffer): unknown => socket.write(bytes)) =>
    new Promise<Buffer>((resolve) => {
      waiting.set(++lastCode, resolve);
      write(frame(lastCode, body));
    }).then(parseReply);
  const call = (...args: Parameters<typeof message>) => send(message(...args));
  const ok = async (...args: Parameters<typeof message>) => {
    const { result, values } = await call(...args);
    if (result !== 'OK') throw new Error(`C_${args[0]} returned CKR_${result}`);
    return values;
  };
  return {
    socket,
    version: version[0] as number,
    send,
    ok,
    result: async (...args: Parameters<typeof message>) => (await call(...args)).result,
    open: async () => (await ok('OpenSession', 0, 4)).readUInt32BE(4),
    async find(session: number, objectClass: number, label?: string) {
      await ok('FindObjectsInit', session, template(objectClass, label));
      const found = await ok('FindObjects', session, u32(100));
      await ok('FindObjectsFinal', session);
      return Array.from({ length: found.readUInt32BE(1) }, (_, at) => found.readUInt32BE(9 + 8 * at));
    },
    /** Reads one attribute that is a byte array. */
    attribute: async (session: number, object: number, type: number) =>
      (await ok('GetAttributeValue', session, object, u32(1), u32(type), u32(4096))).subarray(17, -8),
  };
}

export const ecKey = (namedCurve = 'P-256') => generateKeyPairSync('ec', { namedCurve }).publicKey;
const RSA_KEY = generateKeyPairSync('rsa', { modulusLength: 2048 }).publicKey;

interface StandInKey {
  algorithms: string[];
  versions: KeyObject[];
  active?: number;
  operations?: string[];
  otherJwks?: object[];
  rotation?: { activeVersions?: number[]; needs?: string; mayConfirm?: boolean };
}

/** The SDK's methods as spies. Its signatures are filler bytes, so tests check the requests. */
export function standInBroker() {
  const keys: Record<string, StandInKey> = {
    ec: { algorithms: ['ES256'], versions: [ecKey()] },
    rsa: { algorithms: ['RS256', 'PS256'], versions: [RSA_KEY] },
  };
  const spies = {
    listKeys: vi.fn(async () =>
      Object.entries(keys).map(([key, { algorithms, operations = ['sign', 'verify'] }]) => ({
        key,
        algorithms,
        operations,
      })),
    ),
    getPublicKey: vi.fn(async (input: { key: string; version?: number }) => {
      const { versions, algorithms, active = 1, otherJwks = [], rotation } = keys[input.key]!;
      const [version, upcoming] = [input.version ?? active, input.version ? undefined : versions[active]];
      if (versions[version - 1] === undefined)
        throw new LastmileError('REQUEST_INVALID', 'no public key', { performed: 'no' });
      const pem = versions[version - 1]!.export({ type: 'spki', format: 'pem' });
      const next = upcoming && { version: active + 1, jwks: [upcoming.export({ format: 'jwk' })] };
      const activeVersions = versions.slice(0, active).map((_, at) => at + 1);
      return { version, algorithms, pem, otherJwks, next, activeVersions, ...rotation };
    }),
    confirmKeyVersion: vi.fn(async (_input: object) => undefined),
    sign: vi.fn(async ({ key }: { key: string }, _options: { signal: AbortSignal }) => ({
      signature: Buffer.alloc(key === 'rsa' ? 256 : 64, 7),
    })),
    verify: vi.fn(async ({ signature }: { signature: Buffer }) => {
      const verdict = { valid: signature[0] === 7, version: 1, versionsUntried: signature[0] === 8 };
      assertValid('signature', verdict);
      return verdict;
    }),
    generateRandom: vi.fn(async (length: number) => ({ random: Buffer.alloc(length, 9) })),
  };
  return { keys, ...spies, client: spies as unknown as LastmileClient };
}
