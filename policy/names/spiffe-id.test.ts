import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseSpiffeId, SpiffeIdError } from './spiffe-id.ts';

const segment = fc.stringMatching(/^[a-zA-Z0-9._-]{1,12}$/).filter((text) => !/^\.\.?$/.test(text));
const ids = fc
  .record({ trustDomain: fc.stringMatching(/^[a-z0-9._-]{1,30}$/), segments: fc.array(segment) })
  .map((parts) => ({ ...parts, id: [`spiffe://${parts.trustDomain}`, ...parts.segments].join('/') }));

test('parses any valid SPIFFE ID into its trust domain and segments', async () => {
  await fc.assert(fc.property(ids, (made) => void expect(parseSpiffeId(made.id)).toEqual(made)));
});

test('a changed SPIFFE ID is accepted exactly when the grammar has it, and is split as the URL parser splits it', async () => {
  const grammar = /^spiffe:\/\/[a-z0-9._-]+(\/(?!\.\.?(\/|$))[\w.-]+)*$/;
  const piece = fc.oneof(
    fc.constantFrom(...'/.:@?#%*\\ \n\0Aa', '/./', '/../', '%2f', '\u212a', ''),
    fc.string({ unit: 'binary', maxLength: 2 }),
  );
  const holds = fc.property(ids, fc.nat(), fc.nat(2), piece, ({ id }, place, cut, put) => {
    const at = place % (id.length + 1);
    const text = id.slice(0, at) + put + id.slice(at + cut);
    if (!grammar.test(text)) return void expect(() => parseSpiffeId(text)).toThrow(SpiffeIdError);
    const { href, host, pathname } = new URL(text);
    expect(parseSpiffeId(text)).toEqual({
      id: href,
      trustDomain: host,
      segments: pathname.split('/').slice(1),
    });
  });
  await fc.assert(holds, { numRuns: 1000 });
});

test.each([
  ['another scheme, a query or a fragment', ['https://a/b', 'spiffe:a/b', 'spiffe://a/b?c', 'spiffe://a#c']],
  ['an empty trust domain', ['spiffe://', 'spiffe:///a']],
  ['a user or a port', ['spiffe://u@a/b', 'spiffe://a:1/b', 'spiffe://a:/b']],
  ['upper case in the trust domain', ['spiffe://Example.org/a']],
  [
    'other characters than letters, digits, dot, dash and underscore',
    ['spiffe://[::1]/a', 'spiffe://ä/a', 'spiffe://a/b+c', 'spiffe://a/b\n'],
  ],
  ['percent-encoding', ['spiffe://%61/b', 'spiffe://a/%62']],
  ['an empty or a dot segment', ['spiffe://a//b', 'spiffe://a/./b', 'spiffe://a/b/..']],
  ['a trailing slash', ['spiffe://a/', 'spiffe://a/b/']],
])('rejects a SPIFFE ID with %s', (_name, texts) => {
  for (const text of texts) expect(() => parseSpiffeId(text), text).toThrow(SpiffeIdError);
});

test('a trust domain is taken as written, even if it resembles an IP address or DNS name', () => {
  for (const name of ['127.0.0.1', '0x7f.1', 'example.org.', 'xn--a', '-_..'])
    expect(parseSpiffeId(`spiffe://${name}/a`).trustDomain).toBe(name);
});

test('2048 bytes are supported in a SPIFFE ID and 255 in its trust domain, and longer ones are rejected', () => {
  const longest = `spiffe://${'a'.repeat(255)}/`.padEnd(2048, 'b');
  expect(parseSpiffeId(longest).id).toBe(longest);
  for (const text of [`${longest}b`, `spiffe://${'a'.repeat(256)}`])
    expect(() => parseSpiffeId(text)).toThrow(SpiffeIdError);
});
