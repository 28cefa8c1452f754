/** Checks the matching of `networks` against Node's BlockList, which shares no code with it. */

import { BlockList, SocketAddress } from 'node:net';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { NetworkSet, parseNetwork } from '../../../policy/names/network.ts';

type Family = 'ipv4' | 'ipv6';
/** An address as a string of 32 or 128 binary digits. */
type Bits = string;

const WORKLOAD = 'spiffe://example.org/w';
const MAPPED = `${'0'.repeat(80)}${'1'.repeat(16)}`;
const RUNS = { numRuns: 400 };

const familyOf = (bits: Bits): Family => (bits.length === 32 ? 'ipv4' : 'ipv6');
function textOf(bits: Bits): string {
  const groups = (size: number) =>
    bits.match(new RegExp(`.{${size}}`, 'g')).map((one) => Number.parseInt(one, 2));
  return bits.length === 32
    ? groups(8).join('.')
    : groups(16)
        .map((one) => one.toString(16))
        .join(':');
}
const prefixText = ({ bits, length }) => `${textOf(bits)}/${length}`;

const bitsOf = (size: number) =>
  fc.bigInt(0n, 2n ** BigInt(size) - 1n).map((number) => number.toString(2).padStart(size, '0'));
const anyBits = fc.oneof(bitsOf(32), bitsOf(128));
const flip = (bits: Bits, at: number) => `${bits.slice(0, at)}${1 - Number(bits[at])}${bits.slice(at + 1)}`;

/** Prefixes around a few addresses, so that they nest and touch. */
const prefixLists = fc.array(anyBits, { minLength: 1, maxLength: 2 }).chain((centres) => {
  const prefix = fc
    .tuple(fc.constantFrom(...centres), fc.nat(128), fc.boolean())
    .map(([centre, draw, isSibling]) => {
      const length = draw % (centre.length + 1);
      const bits = isSibling && length > 0 ? flip(centre, length - 1) : centre;
      return { bits: bits.slice(0, length).padEnd(bits.length, '0'), length };
    })
    .filter(({ bits }) => !bits.startsWith(MAPPED));
  const list = fc.array(prefix, { minLength: 1, maxLength: 5 });
  return fc.tuple(list, list);
});

/** The first and last address of each prefix, and their neighbours outside it. */
function edgesOf(prefixes): Bits[] {
  return prefixes.flatMap(({ bits, length }) => {
    const last = bits.slice(0, length).padEnd(bits.length, '1');
    const step = (from: Bits, by: bigint) =>
      BigInt.asUintN(from.length, BigInt(`0b${from}`) + by)
        .toString(2)
        .padStart(from.length, '0');
    return [bits, last, step(bits, -1n), step(last, 1n)];
  });
}

/** BlockList would match an IPv4 address against `::/0`, so each family has its own list. */
function oracleOf(prefixes) {
  const lists = { ipv4: new BlockList(), ipv6: new BlockList() };
  for (const { bits, length } of prefixes)
    lists[familyOf(bits)].addSubnet(textOf(bits), length, familyOf(bits));
  return (bits: Bits): boolean =>
    lists[bits.startsWith(MAPPED) ? 'ipv4' : familyOf(bits)].check(textOf(bits), familyOf(bits));
}

function spellingsOf(bits: Bits): string[] {
  if (bits.length === 32) return [textOf(bits), `::ffff:${textOf(bits)}`, textOf(MAPPED + bits)];
  const short = new SocketAddress({ address: textOf(bits), family: 'ipv6' }).address;
  return [textOf(bits), short, short.toUpperCase()];
}

function policyOf(allowed, denied) {
  const rule = { workloads: [WORKLOAD], keys: ['k'], operations: ['sign'] };
  const rules = [
    { ...rule, id: 'allow', networks: allowed.map(prefixText) },
    { ...rule, id: 'deny', effect: 'deny', networks: denied.map(prefixText) },
  ];
  return compilePolicy(Buffer.from(JSON.stringify({ version: 1, rules })), { hash: '' });
}

const from = (peerAddress: string) => ({
  spiffeId: WORKLOAD,
  key: 'k',
  operation: 'sign',
  algorithm: 'ES256',
  decisionInputs: {
    now: 0,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'message',
    version: 0,
    evidence: [],
    peerAddress,
  },
});

test('a policy allows the addresses that BlockList finds in the allow rule and not in the deny rule', async () => {
  await fc.assert(
    fc.property(prefixLists, anyBits, ([allowed, denied], other) => {
      const policy = policyOf(allowed, denied);
      const isInAllow = oracleOf(allowed);
      const isInDeny = oracleOf(denied);
      const isAllowed = (bits: Bits) => isInAllow(bits) && !isInDeny(bits);
      const addresses = [other, ...edgesOf([...allowed, ...denied])];
      const worksSomewhere = addresses.some(isAllowed);
      for (const bits of addresses) {
        const expected = [isAllowed(bits), isAllowed(bits), !isAllowed(bits) && worksSomewhere];
        for (const address of spellingsOf(bits)) {
          const found = [
            policy.decide(from(address)).effect === 'allow',
            policy.worksFrom(WORKLOAD, address, 0),
            policy.isDeniedOnlyByAddress(from(address)),
          ];
          expect(found.join(), address).toBe(expected.join());
        }
      }
    }),
    RUNS,
  );
});

test('one list covers or overlaps another exactly if BlockList says so at every edge', async () => {
  await fc.assert(
    fc.property(prefixLists, ([one, other]) => {
      const [wide, narrow] = [one, other].map((prefixes) => new NetworkSet(prefixes.map(prefixText)));
      const inOther = edgesOf([...one, ...other]).filter(oracleOf(other));
      expect(wide.covers(narrow)).toBe(inOther.every(oracleOf(one)));
      expect(wide.overlaps(narrow)).toBe(inOther.some(oracleOf(one)));
    }),
    RUNS,
  );
});

test('a prefix is accepted exactly if it has no host bit and is not IPv4-mapped', async () => {
  const addresses = fc.oneof(
    anyBits,
    bitsOf(32).map((bits) => MAPPED + bits),
  );
  await fc.assert(
    fc.property(addresses, fc.nat(128), fc.nat(128), (address, kept, draw) => {
      const bits = address.slice(0, kept).padEnd(address.length, '0');
      const length = draw % (bits.length + 1);
      const isValid = !bits.slice(length).includes('1') && !bits.startsWith(MAPPED);
      expect(typeof parseNetwork(prefixText({ bits, length })) !== 'string').toBe(isValid);
    }),
    RUNS,
  );
});
