// @module-tag heavy

import { afterEach, expect, it, vi } from 'vitest';
import type { ObjectPage } from '../../adapter.ts';
import { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKK, CKO } from '../cryptoki/constants.ts';
import { CkrError, type SessionHandle, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { walkObjects } from './object-walk.ts';

const SESSION = Buffer.alloc(8) as SessionHandle;
const ulong = (value: number): Buffer => Buffer.from(new BigUint64Array([BigInt(value)]).buffer);

/** A module with `count` AES keys, no CKA_COPYABLE and short search batches. Each read takes `readMs` of a fake clock. */
function token(
  count: number,
  readMs: number,
  failure = (_at: number): string | undefined => undefined,
  replaced = {},
) {
  let now = 0;
  let left: Buffer[] = [];
  vi.spyOn(performance, 'now').mockImplementation(() => now);
  type Struct = Buffer & { fields: (number | Struct)[] };
  const device = { state: 1, slotFlags: 1, nextBatch: () => left.splice(0, 100), ...replaced };
  const calls = {
    C_GetSessionInfo: (info: Buffer) => info.writeUInt32LE(device.state, 8),
    C_GetSlotInfo: (info: Buffer) => info.writeUInt32LE(device.slotFlags, 96),
    C_GetTokenInfo: (info: Buffer) => info.writeUInt32LE(4, 96),
    C_FindObjectsInit: ({ fields }: Struct) => {
      const isSecret = ulong(CKO.SECRET_KEY).equals(fields[1] as Struct);
      left = isSecret ? Array.from({ length: count }, (_one, at) => ulong(at)) : [];
    },
    C_FindObjects: (handles: Buffer, _max: number, found: Buffer) =>
      found.writeUInt32LE(Buffer.concat(device.nextBatch()).copy(handles) / 8),
    C_FindObjectsFinal: () => undefined,
    C_GetAttributeValue: (object: bigint, template: Struct) => {
      const handle = ulong(Number(object));
      now += readMs;
      const error = failure(handle.readUInt32LE());
      if (error !== undefined) throw new CkrError(Number(error.split(':')[1]), 'C_GetAttributeValue');
      const values: Record<number, Buffer> = {
        [CKA.ID]: handle,
        [CKA.KEY_TYPE]: ulong(CKK.AES),
        [CKA.VALUE_LEN]: ulong(32),
        [CKA.SENSITIVE]: Buffer.of(1),
      };
      for (let at = 0; at < template.fields.length; at += 3) {
        const [type, room] = template.fields.slice(at, at + 2);
        if (type === CKA.COPYABLE) throw new CkrError(0x12, 'C_GetAttributeValue');
        const value = values[type as number] ?? Buffer.of(0);
        if (Buffer.isBuffer(room)) value.copy(room);
        template.writeUInt32LE(value.length, 8 * (at + 2));
      }
    },
  };
  const call = async (name: string, words: readonly unknown[]) => void calls[name](...words.slice(1));
  return new AsyncCryptoki({ call }, Buffer.alloc(8) as SlotHandle, false);
}

async function walk(cryptoki: AsyncCryptoki): Promise<ObjectPage[]> {
  const pages = [await walkObjects(cryptoki, SESSION, '')];
  while (pages.at(-1)!.cursor !== '') pages.push(await walkObjects(cryptoki, SESSION, pages.at(-1)!.cursor));
  return pages;
}

afterEach(() => vi.restoreAllMocks());

it.each([
  [0, 64],
  [10, 1],
])(
  'lists 3,000 token objects once each; at %i ms per PKCS#11 call, a page holds at most %i',
  async (readMs, most) => {
    const pages = await walk(token(3000, readMs));
    const ids = pages.flatMap(({ objects }) => objects.map(({ ckaId }) => ckaId));
    expect([ids.length, new Set(ids).size]).toEqual([3000, 3000]);
    expect(Math.max(...pages.map(({ objects }) => objects.length))).toBe(most);
  },
);

it('lists a key even if the module does not support one of its attributes, and reports that the attribute could not be read', async () => {
  expect((await walk(token(1, 0))).flatMap(({ objects }) => objects)).toMatchObject([
    { keyType: 'AES', bits: 256, flags: ['sensitive'], unreadFlags: ['copyable'], algorithms: ['A256GCM'] },
  ]);
});

const second = (error: string) => (at: number) => (at === 1 ? error : undefined);
const keyTypes = async (cryptoki: AsyncCryptoki) =>
  (await walk(cryptoki)).flatMap(({ objects }) => objects.map(({ keyType }) => keyType));

it('omits a token object that is destroyed while the listing runs', async () => {
  const batches = [[], [0, 1, 2], [], [0, 2]];
  const nextBatch = () => batches.shift()?.map(ulong) ?? [];
  expect(await keyTypes(token(3, 0, second('CKR_OBJECT_HANDLE_INVALID:130'), { nextBatch }))).toEqual([
    'AES',
    'AES',
  ]);
});

it.each(['CKR_OBJECT_HANDLE_INVALID:130', 'CKR_DEVICE_ERROR:48'])(
  'lists an existing object with the key type `unknown` if reading its attributes fails with %s',
  async (error) => {
    expect(await keyTypes(token(3, 0, second(error)))).toEqual(['AES', 'unknown', 'AES']);
  },
);

it.each([
  ['CKR_DEVICE_REMOVED', 3, {}],
  ['CKR_TOKEN_NOT_PRESENT', 1, { slotFlags: 0 }],
  ['CKR_USER_NOT_LOGGED_IN', 0, { state: 0 }],
])(
  "listing a token's objects fails with %s if the token is removed or logged out, even though C_FindObjects succeeds",
  async (name, count, calls) => {
    await expect(walk(token(count, 0, second('CKR_DEVICE_REMOVED:50'), calls))).rejects.toThrow(name);
  },
);

it("listing a token's objects fails if the pagination cursor is malformed or comes from another listing", async () => {
  const cryptoki = token(1, 0);
  const [id] = (await walkObjects(cryptoki, SESSION, '')).cursor.split(':');
  for (const cursor of ['other:0:0', `${id}`, `${id}:9:0`, `${id}:0:-1`, `${id}:0:x`])
    await expect(walkObjects(cryptoki, SESSION, cursor)).rejects.toThrow('run it again');
});

it('does not continue a listing with the handles of an earlier connection', async () => {
  const cryptoki = token(1, 0);
  const { cursor } = await walkObjects(cryptoki, SESSION, '', 1);
  await expect(walkObjects(cryptoki, SESSION, cursor, 2)).rejects.toThrow('run it again');
});
