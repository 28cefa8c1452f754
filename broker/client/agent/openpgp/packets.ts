/** Reads and writes version 4 OpenPGP packets (RFC 9580). */

import { trailerOf, uint, withLength } from '../../../proto/openpgp-format.ts';

export const TAG = {
  signature: 2,
  secretKey: 5,
  key: 6,
  secretSubkey: 7,
  userId: 13,
  subkey: 14,
  attribute: 17,
} as const;
export const SUBPACKET = {
  created: 2,
  keyLifetime: 9,
  issuerId: 16,
  preferredHashes: 21,
  primaryUserId: 25,
  keyFlags: 27,
  revocationReason: 29,
  embeddedSignature: 32,
  issuer: 33,
} as const;
export const TYPE = {
  binary: 0,
  text: 1,
  userId: 0x13,
  subkeyBinding: 0x18,
  backSignature: 0x19,
  directKey: 0x1f,
  revocation: 0x20,
  subkeyRevocation: 0x28,
  userIdRevocation: 0x30,
} as const;

export interface Packet {
  readonly tag: number;
  readonly body: Buffer;
}

export interface Signature {
  readonly type: number;
  readonly hashId: number;
  /** Subpackets in order, each starting with its type. */
  readonly hashed: readonly Buffer[];
  readonly unhashed: readonly Buffer[];
  /** Only the hashed ones, by type. */
  readonly subpackets: ReadonlyMap<number, Buffer>;
  /** What the digest covers after the content. */
  readonly trailer: Buffer;
  /** One for RSA, and r and s for ECDSA, without leading zeros. */
  readonly integers: readonly Buffer[];
}

export function writePackets(packets: readonly Packet[]): Buffer {
  return Buffer.concat(packets.flatMap(({ tag, body }) => [uint(1, 0xc0 | tag), withLength(body)]));
}

/** Returns a subpacket's type without the critical bit. */
export function typeOf([first = 0]: Buffer): number {
  return first & 0x7f;
}

export class Reader {
  #rest: Buffer;

  constructor(bytes: Buffer) {
    this.#rest = bytes;
  }

  take(count: number): Buffer {
    if (count > this.#rest.length) throw new Error('an OpenPGP packet is truncated');
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.subarray(count);
    return taken;
  }

  uint(bytes: number): number {
    return this.take(bytes).readUIntBE(0, bytes);
  }

  rest(): Buffer {
    return this.take(this.#rest.length);
  }

  mpi(): Buffer {
    return this.take(Math.ceil(this.uint(2) / 8));
  }

  sized(): Buffer {
    const first = this.uint(1);
    if (first === 255) return this.take(this.uint(4));
    return this.take(first < 192 ? first : (first - 192) * 256 + this.uint(1) + 192);
  }

  all<T>(read: (reader: Reader) => T): T[] {
    const items: T[] = [];
    while (this.#rest.length > 0) items.push(read(this));
    return items;
  }
}

/** Also reads the legacy headers that GnuPG writes. @throws Error */
export function readPackets(bytes: Buffer): Packet[] {
  return new Reader(bytes).all((reader) => {
    const first = reader.uint(1);
    if (first >= 0xc0) return { tag: first & 0x3f, body: reader.sized() };
    if (first < 0x80 || (first & 3) === 3) throw new Error('an OpenPGP packet is malformed');
    return { tag: (first >> 2) & 15, body: reader.take(reader.uint(1 << (first & 3))) };
  });
}

/** Does not verify the signature. @throws Error */
export function readSignature(body: Buffer): Signature {
  const reader = new Reader(body);
  const [version, type, , hashId = 0] = reader.take(4);
  if (version !== 4) throw new Error(`an OpenPGP signature has version ${version}, and only 4 is supported`);
  const hashed = reader.take(reader.uint(2));
  const unhashed = reader.take(reader.uint(2));
  // Skip the first two bytes of the digest.
  reader.take(2);
  const subpackets = new Reader(hashed).all((area) => area.sized());
  return {
    type: type!,
    hashId,
    hashed: subpackets,
    // The signature does not cover these, so damage matters only to a caller that reads them.
    get unhashed() {
      return new Reader(unhashed).all((area) => area.sized());
    },
    subpackets: new Map(subpackets.map((one) => [typeOf(one), one.subarray(1)])),
    trailer: trailerOf(body.subarray(0, 6 + hashed.length)),
    integers: reader.all(() => reader.mpi()),
  };
}
