import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { LastmileClient } from '../client.ts';
import { checkedOptions, checkedStringMap } from './arguments.ts';
import { checkedPayload } from './payload.ts';

const key = 'k';
const unary = vi.fn();
const client = new LastmileClient({ unary });
const textOf = (value: unknown): string => Buffer.from(checkedPayload(value, 'claims')).toString();

class Private {
  readonly #role = 'secret';
  get role(): string {
    return this.#role;
  }
}

class Query {
  table = 'roles';
  // biome-ignore lint/suspicious/noThenProperty: query builders are awaited like this
  then(resolve): void {
    resolve([]);
  }
}

const LOST = {
  'a Set': new Set(['secret']),
  'a Map': new Map([['secret', 1]]),
  'a Map with a property': Object.assign(new Map(), { name: 'secret' }),
  'a promise': Promise.resolve('secret'),
  'a thenable': new Query(),
  'an iterator': ['secret'].values(),
  'an error': Object.assign(new Error('secret'), { code: 1 }),
  'a RegExp': /secret/,
  'URL parameters': new URLSearchParams('a=secret'),
  'a typed array': Uint8Array.of(1),
  'private fields': new Private(),
  'inherited fields': Object.assign(Object.create({ role: 'secret' }), { id: 1 }),
  NaN: Number.NaN,
  'a boxed NaN': Object(Number.NaN),
  Infinity: Number.NEGATIVE_INFINITY,
  'a bigint': 1n,
  'a function': () => 'secret',
  'a symbol': Symbol('secret'),
  'an invalid Date': new Date('secret'),
  'a Set from `toJSON`': { toJSON: () => new Set(['secret']) },
};

describe.each([
  ['claims', (value) => client.signJwt({ key, claims: value, lifetimeSeconds: 60 })],
  ['payload', (value) => client.signDsse({ key, payloadType: 't', payload: value })],
  ['payload', (value) => client.signJws({ alg: 'ES256' }, value, { key })],
  ['header', (value) => client.signJws({ alg: 'ES256', ...value }, 'x', { key })],
])('`%s` (case %#)', (name, sign) => {
  it.each([...Object.entries(LOST), ['undefined', undefined]])('refuses %s in a list', async (_, value) => {
    const error = await sign({ user: { roles: ['a', value] } }).catch((thrown) => thrown);
    expect(error).toMatchObject({ reason: 'REQUEST_INVALID', performed: 'no' });
    expect(error.message).toContain(`\`${name}.user.roles[1]\` is `);
    expect(error.message).not.toContain('secret');
    expect(unary).not.toHaveBeenCalled();
  });
});

it.each(Object.entries(LOST))('refuses %s as a property', (_, value) => {
  expect(() => textOf({ a: value })).toThrow('`claims.a` is ');
});

it.each([new Map([['reason', 'a']]), new Private(), Promise.resolve({})])(
  'refuses %o as a context',
  (context) => {
    const message = '`context` must be a plain object';
    expect(() => checkedOptions({ context })).toThrow(message);
    expect(() => checkedStringMap(context, 'context')).toThrow(message);
  },
);

it('refuses a cycle', () => {
  const claims = { list: [] };
  claims.list.push(claims);
  expect(() => textOf(claims)).toThrow('without cycles');
});

it('keeps what JSON can hold', async () => {
  class User {
    id = 1;
  }
  const shared = { a: 1 };
  const claims = {
    absent: undefined,
    none: null,
    at: new Date(0),
    url: new URL('https://example.org/'),
    custom: Object.assign(new Set([1]), { toJSON: () => [1] }),
    user: new User(),
    bare: Object.create(null),
    foreign: runInNewContext('({ list: [{}] })'),
    raw: JSON.rawJSON('12345678901234567890'),
    twice: [shared, shared],
  };
  expect(textOf(claims)).toBe(JSON.stringify(claims));
  const values = fc.dictionary(fc.string(), fc.jsonValue());
  await fc.assert(
    fc.property(values, (value) => textOf(value) === JSON.stringify(value)),
    { seed: 134 },
  );
});
