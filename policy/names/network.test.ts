import { expect, it } from 'vitest';
import { NetworkSet, parseNetwork } from './network.ts';

it.each([
  ['10.0.0.0/24', '10.0.0.0/24'],
  ['10.0.0.7', '10.0.0.7/32'],
  ['0.0.0.0/0', '0.0.0.0/0'],
  ['2001:0DB8:0:0::/64', '2001:db8::/64'],
  ['::1', '::1/128'],
  ['::/0', '::/0'],
  ['64:ff9b::10.0.0.0/120', '64:ff9b::a00:0/120'],
])('reads %s as %s', (text, canonical) => {
  expect(parseNetwork(text)).toMatchObject({ text: canonical });
});

it.each([
  ['10.0.0.7/24', 'has host bits set: write 10.0.0.0/24 for the network, or 10.0.0.7 for'],
  ['2001:db8::1/64', 'has host bits set: write 2001:db8::/64 '],
  ['::ffff:10.0.0.0/120', 'is IPv4-mapped: write 10.0.0.0/24,'],
  ['::ffff:10.0.0.0/24', 'is IPv4-mapped: write 10.0.0.0/24,'],
  ['::FFFF:a00:7', 'is IPv4-mapped: write 10.0.0.7/32,'],
  ['0:0:0:0:0:ffff:0:0/96', 'is IPv4-mapped: write 0.0.0.0/0,'],
  ['10.0.0.0/33', 'has a prefix length over 32'],
  ['::/129', 'has a prefix length over 128'],
])('refuses %s, and says what to write', (text, problem) => {
  expect(parseNetwork(text)).toContain(problem);
});

it.each([
  '',
  '/8',
  '10/8',
  '10.0.0.0/',
  '10.0.0.0/08',
  '10.0.0.0/-1',
  '10.0.0.0/8/8',
  '10.0.0.0/255.0.0.0',
  '010.0.0.0/8',
  '10.0.0.*',
  ' 10.0.0.0/8',
  '10.0.0.0/8\n',
  '10.0.0.7:443',
  '[::1]',
  'fe80::%eth0/64',
  '1.2.3.4::1.2.3.4',
  'cafe',
  'example.org',
])('refuses %j as no network', (text) => {
  expect(parseNetwork(text)).toContain('is not an IP address or a network');
  expect(() => new NetworkSet([text])).toThrow(RangeError);
});

it('keeps the families apart, and takes a mapped address for IPv4', () => {
  const addresses = ['10.0.0.7', '::ffff:10.0.0.7', '::a00:7', 'fe80::1%eth0', ''];
  const matches = (network: string) => addresses.map((one) => new NetworkSet([network]).has(one));
  expect(matches('0.0.0.0/0')).toEqual([true, true, false, false, undefined]);
  expect(matches('::/0')).toEqual([false, false, true, true, undefined]);
});

it('covers a network with its two halves', () => {
  const whole = new NetworkSet(['10.0.0.0/23']);
  expect(new NetworkSet(['10.0.1.0/24', '10.0.0.0/24']).covers(whole)).toBe(true);
  expect(new NetworkSet(['10.0.0.0/24', '10.0.1.0/25']).covers(whole)).toBe(false);
});
