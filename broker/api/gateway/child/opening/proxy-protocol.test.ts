import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { balancerMatcher, parseProxyHeader } from './proxy-protocol.ts';

const SIGNATURE = '0d0a0d0a000d0a515549540a';
const header = (hex: string): Buffer => Buffer.from(SIGNATURE + hex.replaceAll(' ', ''), 'hex');
const V4 = header('21 11 0013 c0000207 0a000001 c350 1d13 040004 00000000');
const v6 = (source: string) => header(`21 21 0024 ${source} ${'00'.repeat(15)}01 c350 1d13`);

test('parses the client address once the header is complete, ignoring trailing data', () => {
  for (let length = 1; length < V4.length; length++)
    expect(parseProxyHeader(V4.subarray(0, length), true)).toBeUndefined();
  expect(parseProxyHeader(Buffer.concat([V4, Buffer.of(0x16)]), true)).toEqual({
    bytes: V4.length,
    peer: { address: '192.0.2.7', port: 50_000 },
  });
  expect(parseProxyHeader(header('20 00 0000'), true)).toEqual({ bytes: 16, peer: undefined });
});

test('normalises IPv6 and IPv4-mapped addresses', () => {
  expect(parseProxyHeader(v6(`20010db8${'00'.repeat(11)}07`), true)).toMatchObject({
    peer: { address: '2001:db8::7' },
  });
  expect(parseProxyHeader(v6(`${'00'.repeat(10)}ffffc0000207`), true)).toMatchObject({
    peer: { address: '192.0.2.7' },
  });
});

test.each([
  ['proxy-unexpected', V4, false],
  ['proxy-unexpected', Buffer.from('PROXY TCP4 '), false],
  ['proxy-missing', Buffer.of(0x16), true],
  ['proxy-malformed', Buffer.from('PROXY TCP4 '), true],
  ['proxy-malformed', header('22 11 0000'), true],
  ['proxy-malformed', header('21 00 0000'), true],
  ['proxy-malformed', header('21 12 000c c0000207 0a000001 c350 1d13'), true],
  ['proxy-malformed', header('21 11 0004 c0000207'), true],
  ['proxy-malformed', header('21 11 ffff'), true],
])('rejects a bad header with %s (%#)', (reason, bytes, isBalancer) => {
  expect(parseProxyHeader(bytes, isBalancer)).toMatchObject({ reason });
});

test('never throws on arbitrary bytes and accepts headers only from load balancers', async () => {
  const starts = fc.constantFrom('', '21 11 00', '21 21 00');
  await fc.assert(
    fc.property(starts, fc.uint8Array({ maxLength: 300, size: 'max' }), (start, rest) => {
      const bytes = Buffer.concat([header(start), rest]);
      parseProxyHeader(bytes, true);
      expect(parseProxyHeader(bytes, false)).toMatchObject({ reason: 'proxy-unexpected' });
    }),
  );
});

test('matches load balancers by address or CIDR range', () => {
  const isBalancer = balancerMatcher(['10.0.3.0/28', '2001:db8::1']);
  expect(['10.0.3.15', '10.0.3.16', '2001:db8::1', '2001:db8::2'].map(isBalancer)).toEqual([
    true,
    false,
    true,
    false,
  ]);
});
