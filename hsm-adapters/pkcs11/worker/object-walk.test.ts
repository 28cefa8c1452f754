import { afterEach, expect, it, vi } from 'vitest';
import type { ObjectPage } from '../../adapter.ts';
import { CKA, CKK, CKO } from '../cryptoki/constants.ts';
import { Cryptoki, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { walkObjects } from './object-walk.ts';

const SESSION = Buffer.alloc(8) as SessionHandle;
const ulong = (value: number): Buffer => Buffer.from(new BigUint64Array([BigInt(value)]).buffer);

/** A module with `count` AES keys, no CKA_COPYABLE and short search batches. Each read takes `readMs` of a fake clock. */
function token(count: number, readMs: number, failure = (_at: number): string | undefined => undefined) {
  let now = 0;
  let left: Buffer[] = [];
  vi.spyOn(performance, 'now').mockImplementation(() => now);
  const calls = {
    C_FindObjectsInit: (_: Buffer, [wanted]: { value: number }[]) => {
      left = wanted?.value === CKO.SECRET_KEY ? Array.from({ length: count }, (_one, at) => ulong(at)) : [];
    },
    C_FindObjects: () => left.splice(0, 100),
    C_FindObjectsFinal: () => undefined,
    C_GetAttributeValue: (_: Buffer, handle: Buffer, template: { type: number }[]) => {
      now += readMs;
      const error = failure(handle.readUInt32LE());
      if (error !== undefined) throw new Error(error);
      const values: Record<number, Buffer> = {
        [CKA.ID]: handle,
        [CKA.KEY_TYPE]: ulong(CKK.AES),
        [CKA.VALUE_LEN]: ulong(32),
        [CKA.SENSITIVE]: Buffer.of(1),
      };
      if (template.some(({ type }) => type === CKA.COPYABLE))
        throw new Error('CKR_ATTRIBUTE_TYPE_INVALID:18');
      return template.map(({ type }) => ({ type, value: values[type] ?? Buffer.of(0) }));
    },
  };
  return Reflect.construct(Cryptoki, [calls]) as Cryptoki;
}

function walk(cryptoki: Cryptoki): ObjectPage[] {
  const pages = [walkObjects(cryptoki, SESSION, '')];
  while (pages.at(-1)!.cursor !== '') pages.push(walkObjects(cryptoki, SESSION, pages.at(-1)!.cursor));
  return pages;
}

afterEach(() => vi.restoreAllMocks());

it.each([
  [0, 64],
  [10, 1],
])('lists thousands of objects once each; at %i ms a call, a step reads %i', (readMs, most) => {
  const pages = walk(token(3000, readMs));
  const ids = pages.flatMap(({ objects }) => objects.map(({ ckaId }) => ckaId));
  expect([ids.length, new Set(ids).size]).toEqual([3000, 3000]);
  expect(Math.max(...pages.map(({ objects }) => objects.length))).toBe(most);
});

it('reports an attribute that the module lacks as unread', () => {
  expect(walk(token(1, 0)).flatMap(({ objects }) => objects)).toMatchObject([
    { keyType: 'AES', bits: 256, flags: ['sensitive'], unreadFlags: ['copyable'], algorithms: ['A256GCM'] },
  ]);
});

it('omits an object that was destroyed meanwhile, but fails on any other error', () => {
  const failing = (error: string) => token(3, 0, (at) => (at === 1 ? error : undefined));
  expect(walk(failing('CKR_OBJECT_HANDLE_INVALID:130')).flatMap(({ objects }) => objects)).toHaveLength(2);
  expect(() => walk(failing('CKR_DEVICE_ERROR:48'))).toThrow('CKR_DEVICE_ERROR');
});

it('rejects a cursor that it did not issue', () => {
  const cryptoki = token(1, 0);
  const [id] = walkObjects(cryptoki, SESSION, '').cursor.split(':');
  for (const cursor of ['other:0:0', `${id}`, `${id}:9:0`, `${id}:0:-1`, `${id}:0:x`])
    expect(() => walkObjects(cryptoki, SESSION, cursor)).toThrow('run it again');
});
