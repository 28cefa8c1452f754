/**
 * Parses and compares IP networks. The families are separate: `::/0` holds no IPv4 address, and an IPv4-mapped address
 * is the IPv4 address that it maps.
 */

import { groupsOf, peerAddress } from './peer-address.ts';

/** Addresses are numbered on one line: first all of IPv6, then IPv4 from this number on. */
const IPV4_START = 1n << 128n;
const IPV4_END = IPV4_START + (1n << 32n);
/** The first IPv6 address after `::ffff:0:0/96`. */
const MAPPED_END = 1n << 48n;
const MAPPED_LENGTH = 96;
const PREFIX = /^([0-9a-f:.]+)(?:\/(0|[1-9]\d{0,2}))?$/i;

interface Range {
  readonly start: bigint;
  /** Exclusive. */
  readonly end: bigint;
}

interface Network extends Range {
  /** In CIDR notation, with IPv6 in RFC 5952 form. */
  readonly text: string;
}

/** Parses a CIDR prefix or a single address. Returns the problem and its fix if the text is neither. */
export function parseNetwork(text: string): Network | string {
  const [, address = '', digits] = PREFIX.exec(text) ?? [];
  const start = numberOf(address);
  if (start === undefined) return 'is not an IP address or a network such as 10.0.0.0/24 or 2001:db8::/32';
  const isIpv6 = address.includes(':');
  const bits = isIpv6 ? 128 : 32;
  const length = Number(digits ?? bits);
  if (length > bits) return `has a prefix length over ${bits}`;
  if (isIpv6 && start >= IPV4_START) {
    const meant = networkAround(
      start,
      length < MAPPED_LENGTH ? Math.min(length, 32) : length - MAPPED_LENGTH,
    );
    return `is IPv4-mapped: write ${meant.text}, which also matches on a dual-stack listener`;
  }
  const network = networkAround(start, length);
  if (network.start === start) return network;
  return `has host bits set: write ${network.text} for the network, or ${addressOf(start)} for the one address`;
}

/** The addresses in any of a list of networks. */
export class NetworkSet {
  /** Sorted. No two overlap or touch. */
  readonly #ranges: Range[] = [];

  /** @throws RangeError if a network is invalid, because a deny rule without it would fail open */
  constructor(networks: readonly string[]) {
    const sorted = networks.map(validNetwork).sort((a, b) => Number(a.start - b.start));
    for (const { start, end } of sorted) {
      const last = this.#ranges.at(-1);
      if (last === undefined || last.end < start) this.#ranges.push({ start, end });
      else if (last.end < end) this.#ranges.splice(-1, 1, { start: last.start, end });
    }
  }

  /** Returns undefined if `address` is not an IP address. */
  has(address: string): boolean | undefined {
    const number = numberOf(address);
    return number === undefined ? undefined : this.#holds({ start: number, end: number + 1n });
  }

  covers(other: NetworkSet): boolean {
    return other.#ranges.every((range) => this.#holds(range));
  }

  overlaps(other: NetworkSet): boolean {
    return other.#ranges.some(({ start, end }) => {
      const next = this.#firstEndingAfter(start);
      return next !== undefined && next.start < end;
    });
  }

  /** Returns one address for each combination of `sets` that some address is in, including the empty one. */
  static samples(sets: readonly NetworkSet[]): string[] {
    const edges = sets.flatMap((set) => set.#ranges.flatMap(({ start, end }) => [start, end]));
    const samples = new Map<string, string>();
    for (const edge of new Set([IPV4_START, 0n, MAPPED_END, ...edges])) {
      if (edge === IPV4_END) continue;
      const address = addressOf(edge);
      samples.getOrInsert(sets.map((set) => Number(set.has(address))).join(''), address);
    }
    return [...samples.values()];
  }

  #holds({ start, end }: Range): boolean {
    const range = this.#firstEndingAfter(start);
    return range !== undefined && range.start <= start && end <= range.end;
  }

  #firstEndingAfter(number: bigint): Range | undefined {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#ranges[middle]?.end ?? IPV4_END) > number) high = middle;
      else low = middle + 1;
    }
    return this.#ranges[low];
  }
}

function validNetwork(text: string): Network {
  const network = parseNetwork(text);
  if (typeof network === 'string') throw new RangeError(`${text} ${network}`);
  return network;
}

function networkAround(number: bigint, length: number): Network {
  const size = 1n << BigInt((number >= IPV4_START ? 32 : 128) - length);
  const start = number - (number % size);
  return { start, end: start + size, text: `${addressOf(start)}/${length}` };
}

function numberOf(text: string): bigint | undefined {
  const address = peerAddress(text);
  if (address === undefined) return undefined;
  if (address.includes(':')) {
    return groupsOf(address)?.reduce((sum, group) => (sum << 16n) + BigInt(group), 0n);
  }
  return IPV4_START + BigInt(address.split('.').reduce((sum, part) => sum * 256 + Number(part), 0));
}

function addressOf(number: bigint): string {
  if (number >= IPV4_START) return [24n, 16n, 8n, 0n].map((shift) => (number >> shift) & 255n).join('.');
  const full = number
    .toString(16)
    .padStart(32, '0')
    .replace(/.{4}(?!$)/g, '$&:');
  return peerAddress(full) ?? full;
}
