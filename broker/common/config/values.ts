/** Schemas for the durations, sizes, addresses and other structured values in lastmile.yaml. */

import { isIP } from 'node:net';
import { z } from 'zod';
import { joinHostPort } from '../../../policy/names/peer-address.ts';
import { REGION, REGION_RULE } from '../../../policy/names/region.ts';
import { UNIT_MS } from '../../base/duration-units.ts';

const BYTES = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 } as const;

const DURATION = /^(\d{1,9})(ms|s|m|h|d)$/;
const SIZE = /^(\d{1,9})(B|KiB|MiB|GiB)$/;
const ADDRESS = /^(?:(\d{1,3}(?:\.\d{1,3}){3})|\[([0-9A-Fa-f:.]{2,45})\]):(\d{1,5})$/;

function quantity(text: string, form: RegExp, units: Readonly<Record<string, number>>): number {
  const [, amount = '', unit = ''] = form.exec(text) ?? [];
  return Number(amount) * (units[unit] ?? Number.NaN);
}

/** Parses a duration such as `500ms`, `10s`, `15m`, `2h` or `1d` into milliseconds. */
export function duration(range: { min: string; max: string }) {
  const [min, max] = [range.min, range.max].map((text) => quantity(text, DURATION, UNIT_MS)) as [
    number,
    number,
  ];
  return z
    .string()
    .regex(DURATION, 'must be a duration such as 500ms, 10s, 15m, 2h or 1d')
    .refine(
      (text) => within(quantity(text, DURATION, UNIT_MS), min, max),
      `must be from ${range.min} to ${range.max}`,
    )
    .transform((text) => quantity(text, DURATION, UNIT_MS));
}

/** Parses a size such as `64KiB` or `1MiB` into bytes. */
export function size(range: { min: string; max: string }) {
  const [min, max] = [range.min, range.max].map((text) => quantity(text, SIZE, BYTES)) as [number, number];
  return z
    .string()
    .regex(SIZE, 'must be a size such as 512B, 64KiB, 1MiB or 2GiB')
    .refine(
      (text) => within(quantity(text, SIZE, BYTES), min, max),
      `must be from ${range.min} to ${range.max}`,
    )
    .transform((text) => quantity(text, SIZE, BYTES));
}

// NaN passes, because the format check has already reported it.
function within(value: number, min: number, max: number): boolean {
  return Number.isNaN(value) || (value >= min && value <= max);
}

/** The name of a list item, such as a token or an issuer. */
export function itemName() {
  return z.string().regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash');
}

/** An audit log's origin, which also identifies its broker. */
export function logOrigin() {
  return z.string().regex(/^[^\s+]{1,255}$/u, 'must be 1 to 255 characters without spaces and plus signs');
}

/** The public key of a cluster member. */
export function memberKey() {
  return z
    .string()
    .regex(
      /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/,
      'must be the 32 bytes of an Ed25519 public key in base64',
    );
}

export interface ListenAddress {
  /** An IP address. Host names are not allowed, because a name could later resolve to another interface. */
  readonly host: string;
  /** 0 selects any free port. */
  readonly port: number;
}

/** `127.0.0.1:7443` or `[::1]:7443`. */
export function listenAddress() {
  return z
    .string()
    .regex(ADDRESS, 'must be an IP address and a port, such as 127.0.0.1:7443 or [::1]:7443')
    .refine((text) => {
      const address = parseAddress(text);
      return address === undefined || (isIP(address.host) !== 0 && address.port <= 65_535);
    }, 'must be an IP address and a port up to 65535')
    .transform((text): ListenAddress => parseAddress(text) ?? { host: text, port: -1 });
}

function parseAddress(text: string): ListenAddress | undefined {
  const match = ADDRESS.exec(text);
  return match === null ? undefined : { host: match[1] ?? match[2] ?? '', port: Number(match[3]) };
}

export function isLoopback(host: string): boolean {
  return host === '::1' || (isIP(host) === 4 && host.startsWith('127.'));
}

/** Formats `host:port`, with an IPv6 address in brackets. */
export function formatAddress({ host, port }: ListenAddress): string {
  return joinHostPort(host, port);
}

export const region = (): z.ZodString => z.string().regex(REGION, REGION_RULE);

/** An IP address or a CIDR network. `/0` is rejected, because it would let any client spoof its address. */
export function network() {
  return z.string().refine((text) => {
    const [, address = '', prefix] = /^([0-9a-fA-F:.]+)(?:\/([1-9]\d{0,2}))?$/.exec(text) ?? [];
    const family = isIP(address);
    return family !== 0 && Number(prefix ?? 1) <= (family === 4 ? 32 : 128);
  }, 'must be an IP address, or a network such as 10.0.3.0/28 with a prefix of at least 1');
}
