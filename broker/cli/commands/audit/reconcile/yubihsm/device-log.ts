/** Interprets a YubiHSM 2's log, a ring of 62 hash-chained entries, without I/O. */

import { hash } from 'node:crypto';

/** Identifies the last entry that was collected. */
export interface Position {
  readonly number: number;
  /** In hex. It covers every earlier entry. */
  readonly digest: string;
}

export interface LogEntry extends Position {
  readonly command: number;
  /** The ID of the caller's authentication key. */
  readonly authKey: number;
  /** The ID of the object. An HMAC key and an asymmetric key can have the same one. */
  readonly target: number;
  readonly result: number;
  /** The bytes that the digest covers. */
  readonly fields: Buffer;
}

interface KeyUse {
  readonly name: string;
  readonly type: 'asymmetric' | 'hmac';
}

interface NewEntries {
  readonly entries: readonly LogEntry[];
  /** Why entries may be missing, if any may be. */
  readonly gap: string | undefined;
}

export const ENTRY_BYTES = 32;
const FIELD_BYTES = 16;
const RING_ENTRIES = 62;
const SUCCESS = 0x80;
const RESET = 0xff;
/** At this level, only a factory reset turns an option off, and that deletes the keys. */
export const PERMANENT = 2;

/** The commands that use a kind of key that Lastmile can manage on this device. */
const KEY_USES: ReadonlyMap<number, KeyUse> = new Map([
  [0x47, { name: 'sign-pkcs1', type: 'asymmetric' }],
  [0x49, { name: 'decrypt-pkcs1', type: 'asymmetric' }],
  [0x53, { name: 'sign-hmac', type: 'hmac' }],
  [0x55, { name: 'sign-pss', type: 'asymmetric' }],
  [0x56, { name: 'sign-ecdsa', type: 'asymmetric' }],
  [0x57, { name: 'derive-ecdh', type: 'asymmetric' }],
  [0x59, { name: 'decrypt-oaep', type: 'asymmetric' }],
  [0x5c, { name: 'verify-hmac', type: 'hmac' }],
  [0x5d, { name: 'sign-ssh-certificate', type: 'asymmetric' }],
  [0x6a, { name: 'sign-eddsa', type: 'asymmetric' }],
]);

export function parseEntry(bytes: Buffer): LogEntry {
  return {
    number: bytes.readUInt16BE(0),
    command: bytes.readUInt8(2),
    authKey: bytes.readUInt16BE(5),
    target: bytes.readUInt16BE(7),
    result: bytes.readUInt8(11),
    fields: bytes.subarray(0, FIELD_BYTES),
    digest: bytes.toString('hex', FIELD_BYTES, ENTRY_BYTES),
  };
}

/** Returns undefined for other commands, and for a command that failed, which gave its caller nothing. */
export function keyUseOf({ command, result }: LogEntry): KeyUse | undefined {
  return result === (command | SUCCESS) ? KEY_USES.get(command) : undefined;
}

/** Returns, in hex, the `command-audit` value that would log the remaining key uses permanently. Empty if none remains. */
export function missingAuditLevels(levels: ReadonlyMap<number, number>): string {
  const missing = [...KEY_USES.keys()].filter((command) => levels.get(command) !== PERMANENT);
  return Buffer.from(missing.flatMap((command) => [command, PERMANENT])).toString('hex');
}

/**
 * Returns the entries of `ring` that follow `position`. An entry that is damaged, or that may have been collected
 * before, is left out and reported as a gap, because a line too many would be taken for a bypass.
 */
export function entriesAfter(position: Position | undefined, ring: readonly LogEntry[]): NewEntries {
  if (position === undefined) {
    return { entries: [], gap: 'the collector started without an earlier position' };
  }
  const rest = ring.slice(ring.findIndex(({ digest }) => digest === position.digest) + 1);
  const [first] = rest;
  if (first === undefined) return { entries: [], gap: undefined };
  const intact = rest.filter((entry, i) => follows(entry, rest[i - 1] ?? position));
  if (intact.length === rest.length) return { entries: rest, gap: undefined };
  // If the ring has overflowed, nothing can confirm its oldest entry.
  const hasLostPosition = rest.length === ring.length && intact[0] !== first;
  const held = hasLostPosition ? [first, ...intact] : intact;
  const entries = held.filter(({ number }) => distance(number, position.number) >= RING_ENTRIES);
  return { entries, gap: describeGap(position, first, hasLostPosition) };
}

function describeGap(position: Position, first: LogEntry, hasLostPosition: boolean): string {
  if (first.command === RESET) return 'the device was reset';
  if (!hasLostPosition || distance(position.number, first.number) <= 1) {
    return `the hash chain is broken after entry ${position.number}`;
  }
  return `the device no longer holds the entries between ${position.number} and ${first.number}`;
}

/** Relies on the digest alone, because sources differ on whether the numbers wrap to 0 or to 1. */
function follows(entry: LogEntry, previous: Position): boolean {
  const digest = hash('sha256', Buffer.concat([entry.fields, Buffer.from(previous.digest, 'hex')]));
  return digest.startsWith(entry.digest);
}

function distance(from: number, to: number): number {
  return (to - from) & 0xffff;
}
