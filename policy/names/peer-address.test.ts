import { BlockList, isIP, SocketAddress } from 'node:net';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { hostOfPeer, joinHostPort, peerAddress, peerNetwork } from './peer-address.ts';

describe('peerAddress', () => {
  it.each([
    ['10.0.0.7', '10.0.0.7'],
    ['::ffff:10.0.0.7', '10.0.0.7'],
    ['::FFFF:10.0.0.7', '10.0.0.7'],
    ['::ffff:a00:7', '10.0.0.7'],
    ['0:0:0:0:0:ffff:0a00:0007', '10.0.0.7'],
    ['2001:DB8:0:0:1::1', '2001:db8::1:0:0:1'],
    ['2001:db8::1:0:0:1', '2001:db8::1:0:0:1'],
    ['2001:0db8:0001:0000:0001:0001:0001:0001', '2001:db8:1:0:1:1:1:1'],
    ['fe80::1%eth0', 'fe80::1'],
    ['::', '::'],
    ['::1', '::1'],
    ['1::', '1::'],
  ])('normalises %s to %s', (text, normal) => expect(peerAddress(text)).toBe(normal));

  it.each([
    '',
    '10.0.0',
    '10.0.0.07',
    '10.0.0.256',
    '10.0.0.0/8',
    '1:2:3',
    ':1',
    '1:::2',
    '1::2::3',
    '::1.2.3.4:5',
    'localhost',
    '12345::',
  ])('rejects the invalid IP address “%s”', (text) => expect(peerAddress(text)).toBeUndefined());

  it('normalises idempotently to an equivalent address', async () => {
    await fc.assert(
      fc.property(fc.oneof(fc.ipV6(), fc.ipV4()), (text) => {
        const normal = peerAddress(text)!;
        expect(peerAddress(normal)).toBe(normal);
        const family = (address: string) => (isIP(address) === 6 ? 'ipv6' : 'ipv4');
        const same = new BlockList();
        same.addAddress(new SocketAddress({ address: text, family: family(text) }));
        expect(same.check(normal, family(normal))).toBe(true);
      }),
    );
  });

  it('groups IPv6 peers by /64, and IPv4 peers by address', () => {
    expect(peerNetwork('10.0.0.7')).toBe('10.0.0.7');
    expect(peerNetwork('2001:db8:1:2:3:4:5:6')).toBe(peerNetwork('2001:db8:1:2::'));
    expect(peerNetwork('2001:db8:1:2::1')).not.toBe(peerNetwork('2001:db8:1:3::1'));
  });
});

it.each([
  ['192.0.2.1', '192.0.2.1:443'],
  ['2001:db8::1', '[2001:db8::1]:443'],
  ['db.example.org', 'db.example.org:443'],
])('formats %s with a port, and parses the host back with or without IPv6 brackets', (host, joined) => {
  expect(joinHostPort(host, 443)).toBe(joined);
  expect([hostOfPeer(joined), hostOfPeer(`${host}:443`)]).toEqual([host, host]);
});
