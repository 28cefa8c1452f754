/** The Merkle map from subject to chain head, with (non-)inclusion proofs (docs/reference/audit-formats.md). */

import { hash } from 'node:crypto';
import { HASH_BYTES, isCount, TlogError } from '../hash.ts';

/** A subject's latest entry. */
interface Head {
  readonly seq: number;
  /** Its leaf hash, base64url. */
  readonly head: string;
  readonly leaf: number;
}

export interface SubjectHead extends Head {
  readonly subject: string;
  /** The `lastUse` of its next entry. The map does not hash it, and snapshots with four columns lack it. */
  readonly lastUse?: number | undefined;
}

/** A JSON-serializable proof with base64url hashes. Without `head`, it proves that the subject has no entries. */
export interface HeadProof {
  /** Sibling hashes from the root downwards. */
  readonly siblings: readonly string[];
  readonly head?: Head;
  /** In a non-inclusion proof, the leaf of another subject that occupies this subject's position. */
  readonly other?: { readonly key: string; readonly value: string };
}

// This file stores hashes as latin1 strings. A Buffer takes twice as long to create and several times the memory.
type Digest = string;

interface Leaf {
  readonly key: Digest;
  readonly value: SubjectHead;
  readonly digest: Digest;
}

interface Branch {
  readonly left: Node;
  readonly right: Node;
  readonly digest: Digest;
}

type Node = Leaf | Branch | undefined;

// Domain separation prefixes. 0 and 1 belong to the log's own tree (RFC 9162).
const PREFIX = { key: '\x02', value: 3, leaf: 4, branch: 5 } as const;
const EMPTY: Digest = '\0'.repeat(HASH_BYTES);
const KEY_BITS = 8 * HASH_BYTES;

/** An immutable map. Each update shares all unchanged nodes with the previous version. */
export class HeadsMap {
  #root: Node;
  #subjects = 0;

  get subjects(): number {
    return this.#subjects;
  }

  /** Base64url. */
  get root(): string {
    return encode(this.#root?.digest ?? EMPTY);
  }

  /** Returns a new map with these heads, hashing each changed node once. @param heads at most one per subject */
  with(heads: readonly SubjectHead[]): HeadsMap {
    const next = new HeadsMap();
    next.#subjects = this.#subjects + heads.length;
    const put = (node: Node, leaves: Leaf[], depth: number): Node => {
      if (leaves.length === 0) return node;
      if (node !== undefined && 'key' in node) {
        if (leaves.some(({ key }) => key === node.key)) next.#subjects--;
        else leaves.push(node);
        return put(undefined, leaves, depth);
      }
      if (node === undefined && leaves.length === 1) return leaves[0];
      if (depth === KEY_BITS) throw new TypeError('a subject was given twice');
      const zeros: Leaf[] = [];
      const ones: Leaf[] = [];
      for (const leaf of leaves) (isSet(leaf.key, depth) ? ones : zeros).push(leaf);
      const left = put(node?.left, zeros, depth + 1);
      const right = put(node?.right, ones, depth + 1);
      return { left, right, digest: pairHash(PREFIX.branch, left?.digest, right?.digest) };
    };
    next.#root = put(this.#root, heads.map(leafOf), 0);
    return next;
  }

  prove(subject: string): HeadProof {
    const key = keyOf(subject);
    const siblings: string[] = [];
    let node = this.#root;
    while (node !== undefined && !('key' in node)) {
      const goesRight = isSet(key, siblings.length);
      siblings.push(encode((goesRight ? node.left : node.right)?.digest ?? EMPTY));
      node = goesRight ? node.right : node.left;
    }
    if (node === undefined) return { siblings };
    if (node.key !== key)
      return { siblings, other: { key: encode(node.key), value: encode(valueHash(node.value)) } };
    const { seq, head, leaf } = node.value;
    return { siblings, head: { seq, head, leaf } };
  }
}

/** Checks an untrusted proof against a base64url root. Returns undefined if it proves absence. @throws TlogError */
export function verifyHeadProof(root: string, subject: string, proof: unknown): Head | undefined {
  const { siblings, head, other } = membersOf(proof, 'siblings', 'head', 'other');
  if (!Array.isArray(siblings) || siblings.length > KEY_BITS || (head !== undefined && other !== undefined))
    throw malformed();
  const key = keyOf(subject);
  const proven = head === undefined ? undefined : headFrom(head);
  let digest = proven === undefined ? EMPTY : pairHash(PREFIX.leaf, key, valueHash(proven));
  if (other !== undefined) {
    const leaf = membersOf(other, 'key', 'value');
    if (decode(leaf.key) === key)
      throw new TlogError("the map proof presents the subject's own head as another subject's");
    digest = pairHash(PREFIX.leaf, decode(leaf.key), decode(leaf.value));
  }
  for (let depth = siblings.length - 1; depth >= 0; depth--) {
    const sibling = decode(siblings[depth]);
    digest = isSet(key, depth)
      ? pairHash(PREFIX.branch, sibling, digest)
      : pairHash(PREFIX.branch, digest, sibling);
  }
  if (encode(digest) !== root) throw new TlogError('the map proof does not lead to the root of the map');
  return proven;
}

/** True for the canonical base64url encoding of 32 bytes. */
export function isBase64urlHash(text: unknown): text is string {
  return typeof text === 'string' && /^[\w-]{42}[AEIMQUYcgkosw048]$/.test(text);
}

function headFrom(value: unknown): Head {
  const { seq, head, leaf } = membersOf(value, 'seq', 'head', 'leaf');
  if (!isCount(seq) || !isBase64urlHash(head) || !isCount(leaf)) throw malformed();
  return { seq, head, leaf };
}

function membersOf<Name extends string>(value: unknown, ...names: Name[]): Partial<Record<Name, unknown>> {
  if (typeof value !== 'object' || value === null) throw malformed();
  if (Object.keys(value).some((name) => !names.includes(name as Name))) throw malformed();
  return value;
}

function malformed(): TlogError {
  return new TlogError('the map proof is malformed');
}

function leafOf(value: SubjectHead): Leaf {
  const key = keyOf(value.subject);
  return { key, value, digest: pairHash(PREFIX.leaf, key, valueHash(value)) };
}

function keyOf(subject: string): Digest {
  return hash('sha256', PREFIX.key + subject, 'binary');
}

function isSet(key: Digest, bit: number): boolean {
  return (key.charCodeAt(bit >> 3) & (0x80 >> (bit & 7))) !== 0;
}

// Scratch buffers. Reuse is safe because they never leave this module and all its code is synchronous.
const valueBlock = Buffer.alloc(1 + 8 + HASH_BYTES + 8, PREFIX.value);
const pairBlock = Buffer.alloc(1 + 2 * HASH_BYTES);

function valueHash({ seq, head, leaf }: Head): Digest {
  writeCount(seq, 1);
  valueBlock.write(head, 9, HASH_BYTES, 'base64url');
  writeCount(leaf, 9 + HASH_BYTES);
  return hash('sha256', valueBlock, 'binary');
}

function writeCount(count: number, at: number): void {
  valueBlock.writeUInt32BE(Math.floor(count / 2 ** 32), at);
  valueBlock.writeUInt32BE(count >>> 0, at + 4);
}

function pairHash(prefix: number, first: Digest = EMPTY, second: Digest = EMPTY): Digest {
  pairBlock[0] = prefix;
  pairBlock.write(first, 1, 'latin1');
  pairBlock.write(second, 1 + HASH_BYTES, 'latin1');
  return hash('sha256', pairBlock, 'binary');
}

function encode(digest: Digest): string {
  return Buffer.from(digest, 'latin1').toString('base64url');
}

function decode(text: unknown): Digest {
  if (!isBase64urlHash(text)) throw malformed();
  return Buffer.from(text, 'base64url').toString('latin1');
}
