/**
 * Implements key lists, the signed notes in which a log key names the log's key from a given tree onwards. A verifier
 * follows them from its pinned key to the current one (see docs/reference/audit-formats.md).
 */

import { parseTreeHead, type TreeHead } from './checkpoint.ts';
import { decodeBase64, equalHashes, parseCount, TlogError } from './hash.ts';
import {
  formatVerifierKey,
  MAX_NOTE_BYTES,
  parseNote,
  parseVerifierKey,
  type VerifierKey,
  verifyNote,
} from './note.ts';

export interface KeyList extends Pick<TreeHead, 'treeSize' | 'rootHash'> {
  /** The verifier key from this tree onwards. If another key signs, the list is a handover and must retire it. */
  readonly key: string;
  /** Also signs during a rotation's overlap, but is not trusted yet because the rotation may be rolled back. */
  readonly next?: string | undefined;
  /** Verifier keys that are not valid for any tree larger than this one. */
  readonly retired: readonly string[];
}

/** The `operation` of entries that hold a key list in `detail.list`. */
export const KEY_LIST_OPERATION = 'log.key-list';
const MARK = Buffer.from(`"operation":"${KEY_LIST_OPERATION}"`);
// The second line is not a number, so a list can never be parsed as a checkpoint, whatever the origin.
const TEXT = /^lastmile-log-keys-v1\ntree (\S+) (\S+)\nkey (\S+)\n(?:next (\S+)\n)?((?:retired \S+\n)*)$/;
const LIST_START = /^(?=lastmile-log-keys-v1\n)/m;
// A line must match in only one way, or a malformed list takes exponential time.
const SIGNED_LIST = /^lastmile-log-keys-v1\n(?:\S+ .+\n)+\n(?:\u2014 .+\n)+/u;

export function formatKeyList({ treeSize, rootHash, key, next, retired }: KeyList): string {
  const lines = [`key ${key}\n`, next ? `next ${next}\n` : '', ...retired.map((vkey) => `retired ${vkey}\n`)];
  return `lastmile-log-keys-v1\ntree ${treeSize} ${rootHash.toBase64()}\n${lines.join('')}`;
}

/** Parses a key list without verifying its signatures. @throws TlogError if the note is not a key list */
export function parseKeyList(note: string): KeyList {
  const [, size, root = '', key = '', next, retired = ''] = TEXT.exec(parseNote(note).text) ?? [];
  if (size === undefined) throw new TlogError('not a key list');
  const checked = (vkey: string): string => formatVerifierKey(parseVerifierKey(vkey));
  return {
    treeSize: parseCount(size),
    rootHash: decodeBase64(root),
    key: checked(key),
    next: next && checked(next),
    retired: (retired.match(/(?<= )\S+/g) ?? []).map(checked),
  };
}

/** Returns the signed note in a `log.key-list` entry, or undefined for any other bytes. */
export function keyListIn(entry: Uint8Array): string | undefined {
  const bytes = Buffer.from(entry.buffer, entry.byteOffset, entry.length);
  if (!bytes.includes(MARK)) return undefined;
  try {
    const { kind, operation, detail } = JSON.parse(bytes.toString()) as {
      kind?: unknown;
      operation?: unknown;
      detail?: { list?: unknown } | null;
    };
    const isList = kind === 'log' && operation === KEY_LIST_OPERATION;
    return isList && typeof detail?.list === 'string' ? detail.list : undefined;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}

/** Splits the concatenated key lists in a receipt's `extra` field. */
export function splitKeyLists(extra: Uint8Array = new Uint8Array()): readonly string[] {
  const pieces = Buffer.from(extra).toString().split(LIST_START);
  return pieces.flatMap((piece) => SIGNED_LIST.exec(piece.slice(0, MAX_NOTE_BYTES))?.[0] ?? []);
}

/** The keys that a verifier trusts: its pinned keys, updated by the key lists that it has followed. */
export class TrustedKeys {
  /** The largest tree that each key may sign: Infinity until it is retired, or -1 if it was never trusted. */
  readonly #limits = new Map<string, number>();
  /** The keys whose limit is Infinity. */
  readonly #current = new Map<string, VerifierKey>();

  /** `lists` are oldest first. @throws TlogError like `follow` */
  constructor(pinned: readonly VerifierKey[], lists: readonly string[] = []) {
    for (const key of pinned) this.#limit(formatVerifierKey(key), Infinity);
    for (const list of lists) this.follow(list);
  }

  get current(): readonly VerifierKey[] {
    return [...this.#current.values()];
  }

  /**
   * Applies a list that a current key signed. No list can reinstate a retired key.
   *
   * @returns undefined if no current key signed it, as for lists older than the pinned key
   * @throws TlogError if the list is malformed, has an invalid signature, names another log's key, or hands over
   * without retiring its signer
   */
  follow(note: string): KeyList | undefined {
    const parsed = parseNote(note);
    if (!TEXT.test(parsed.text)) throw new TlogError('not a key list');
    if (!hasSignatureLineFor(note, this.current)) return undefined;
    const signers = verifyNote(parsed, this.current);
    // Parse the keys only now, because anyone can write a list with thousands of them.
    const list = parseKeyList(note);
    const named = [list.key, ...list.retired];
    if (named.some((vkey) => parseVerifierKey(vkey).name !== signers[0]?.name))
      throw new TlogError('the key list names a key of another log');
    if (!signers.every((signer) => named.includes(formatVerifierKey(signer))))
      throw new TlogError('the key list names another key without retiring its signer');
    this.#limit(list.key, Infinity);
    // Retiring a `next` key that was rolled back must not make it valid for earlier trees.
    for (const vkey of list.retired) this.#limit(vkey, this.#limits.has(vkey) ? list.treeSize : -1);
    return list;
  }

  /** Trusts a key that signed its own retirement, up to the list's size. The list must come from a verified log. */
  addEarlier(note: string): void {
    const { retired, treeSize } = parseKeyList(note);
    for (const vkey of retired)
      if (hasSignatureLineFor(note, [parseVerifierKey(vkey)])) this.#limit(vkey, treeSize);
  }

  /**
   * Returns the keys that are valid for this checkpoint. A retired key is included for trees from before its
   * retirement. The caller must then check the checkpoint's consistency with the list's tree, because a stolen key
   * could sign a different tree of that size.
   *
   * @param others additional trusted keys, subject to the same retirements
   * @throws TlogError if the note is not a checkpoint, or all known keys that signed it were already retired
   */
  keysFor(checkpoint: string, others: readonly VerifierKey[] = []): readonly VerifierKey[] {
    const { treeSize } = parseTreeHead(parseNote(checkpoint).text);
    const known = [...[...this.#limits.keys()].map(parseVerifierKey), ...others];
    const valid = known.filter((key) => treeSize <= (this.#limits.get(formatVerifierKey(key)) ?? Infinity));
    if (hasSignatureLineFor(checkpoint, known) && !hasSignatureLineFor(checkpoint, valid))
      throw new TlogError(`its key was retired before the log had ${treeSize} entries`);
    return valid;
  }

  #limit(vkey: string, treeSize: number): void {
    const limit = Math.min(treeSize, this.#limits.get(vkey) ?? Infinity);
    this.#limits.set(vkey, limit);
    if (limit === Infinity) this.#current.set(vkey, parseVerifierKey(vkey));
    else this.#current.delete(vkey);
  }
}

/** True if a signature line has the name and ID of one of the keys. Does not verify the signature. @throws TlogError */
export function hasSignatureLineFor(note: string, keys: readonly VerifierKey[]): boolean {
  return parseNote(note).signatures.some(({ name, noteKeyId }) =>
    keys.some((key) => key.name === name && equalHashes(key.noteKeyId, noteKeyId)),
  );
}
