/**
 * Key lists: signed notes in which a key of the log says which key is the log's from a certain tree on. They lead a verifier from the key
 * that it has pinned to the key of today. The format is in ../README.md, "Key lists".
 */

import { parseTreeHead, type TreeHead } from './checkpoint.ts';
import { decodeBase64, encodeBase64, equalHashes, parseCount, TlogError } from './hash.ts';
import { formatVerifierKey, parseNote, parseVerifierKey, type VerifierKey, verifyNote } from './note.ts';

export interface KeyList extends Pick<TreeHead, 'treeSize' | 'rootHash'> {
  /** Vkey of the log from this tree on. A list that another key signed is a hand-over, and has to retire that one. */
  readonly key: string;
  /** Vkey that signs beside it during an overlap. It vouches for nothing: the rotation may still be rolled back. */
  readonly next?: string | undefined;
  /** Vkeys that vouch for no tree larger than this one. */
  readonly retired: readonly string[];
}

/** `operation` of the entries whose `detail.list` is a key list. */
export const KEY_LIST_OPERATION = 'log.key-list';
const MARK = Buffer.from(`"operation":"${KEY_LIST_OPERATION}"`);
// The second line is no number, so that a list is never read as a checkpoint, whatever the origin is.
const TEXT = /^lastmile-log-keys-v1\ntree (\S+) (\S+)\nkey (\S+)\n(?:next (\S+)\n)?((?:retired \S+\n)*)$/;

/** The text that is signed. */
export function formatKeyList({ treeSize, rootHash, key, next, retired }: KeyList): string {
  const lines = [`key ${key}\n`, next ? `next ${next}\n` : '', ...retired.map((vkey) => `retired ${vkey}\n`)];
  return `lastmile-log-keys-v1\ntree ${treeSize} ${encodeBase64(rootHash)}\n${lines.join('')}`;
}

/** Does not look at signatures. @throws TlogError when the note is no key list */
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

/** The signed note in an entry `log.key-list`; undefined for any other bytes. */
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

/** The key lists in `extra` of a receipt, where they stand one after the other. */
export function splitKeyLists(extra: Uint8Array = new Uint8Array()): readonly string[] {
  return (
    Buffer.from(extra)
      .toString()
      .match(/^lastmile-log-keys-v1\n(?:.+ .+\n)+\n(?:\u2014 .+\n)+/gmu) ?? []
  );
}

/** The keys that a verifier believes: those that it has pinned, as changed by the lists that it has followed. */
export class TrustedKeys {
  /** By vkey, the size of the largest tree that it vouches for; Infinity until it is retired, -1 for none. */
  readonly #limits = new Map<string, number>();

  /** @param lists oldest first. @throws TlogError as `follow` does */
  constructor(pinned: readonly VerifierKey[], lists: readonly string[] = []) {
    for (const key of pinned) this.#limit(formatVerifierKey(key), Infinity);
    for (const list of lists) this.follow(list);
  }

  /** Those that are not retired. */
  get current(): readonly VerifierKey[] {
    return [...this.#limits].flatMap(([vkey, limit]) => (limit === Infinity ? parseVerifierKey(vkey) : []));
  }

  /**
   * Believes a list that a current key signed. No list brings a retired key back.
   *
   * @returns undefined when no current key signed it, as with lists from before the pinned key
   * @throws TlogError when it is malformed, has a wrong signature, names a key of another log, or hands over without retiring its signer
   */
  follow(note: string): KeyList | undefined {
    const list = parseKeyList(note);
    if (!namesAny(note, this.current)) return undefined;
    const signers = verifyNote(parseNote(note), this.current);
    const named = [list.key, ...list.retired];
    if (named.some((vkey) => parseVerifierKey(vkey).name !== signers[0]?.name))
      throw new TlogError('the key list names a key of another log');
    if (!signers.every((signer) => named.includes(formatVerifierKey(signer))))
      throw new TlogError('the key list names another key without retiring its signer');
    this.#limit(list.key, Infinity);
    // A next key that was rolled back gains nothing by being retired.
    for (const vkey of list.retired) this.#limit(vkey, this.#limits.has(vkey) ? list.treeSize : -1);
    return list;
  }

  /** For a list in a log that is verified: a key that handed over in it vouches for trees up to the list's own. */
  addEarlier(note: string): void {
    const { retired, treeSize } = parseKeyList(note);
    for (const vkey of retired) if (namesAny(note, [parseVerifierKey(vkey)])) this.#limit(vkey, treeSize);
  }

  /**
   * The keys to verify this checkpoint with. A retired key is among them for trees of its time: the caller has to compare the
   * checkpoint with the tree of the list, for a thief could sign another tree of that size.
   *
   * @param others believed as well, within what the lists say of them
   * @throws TlogError when it is no checkpoint, or the only known keys that signed it were retired before
   */
  keysFor(checkpoint: string, others: readonly VerifierKey[] = []): readonly VerifierKey[] {
    const { treeSize } = parseTreeHead(parseNote(checkpoint).text);
    const known = [...[...this.#limits.keys()].map(parseVerifierKey), ...others];
    const valid = known.filter((key) => treeSize <= (this.#limits.get(formatVerifierKey(key)) ?? Infinity));
    if (namesAny(checkpoint, known) && !namesAny(checkpoint, valid))
      throw new TlogError(`its key was retired before the log had ${treeSize} entries`);
    return valid;
  }

  #limit(vkey: string, treeSize: number): void {
    this.#limits.set(vkey, Math.min(treeSize, this.#limits.get(vkey) ?? Infinity));
  }
}

/** Whether a signature line of the note has the name and id of one of the keys; it is not verified. @throws TlogError */
export function namesAny(note: string, keys: readonly VerifierKey[]): boolean {
  return parseNote(note).signatures.some(({ name, noteKeyId }) =>
    keys.some((key) => key.name === name && equalHashes(key.noteKeyId, noteKeyId)),
  );
}
