/** Writes one page of a bundle export: entries with their inclusion proofs, each preceded by its attachments. */

import type { EntryDraft } from '../entry/entry.ts';
import type { Entry } from '../entry/entry-format.ts';
import type { LoggedEntry } from '../query/queries.ts';
import { formatHashes, formatRecord } from '../tlog/bundle/records.ts';
import { membersOf, RECENT, type Reference, referencesOf } from '../tlog/bundle/references.ts';
import { shortProof } from '../tlog/bundle/short-proof.ts';
import { leafHash } from '../tlog/hash.ts';
import type { ReadNode } from '../tlog/tile.ts';
import type { ExportCursor } from './page-token.ts';

export interface Disclosure {
  /** If false, the bundle contains only the entry's leaf hash. */
  isShown(entry: Entry): boolean;
  /** Returns undefined if the attachment is hidden from the caller or gone. The verifier reports it as missing. */
  attachment(reference: Reference, signal: AbortSignal | undefined): Promise<Uint8Array | undefined>;
  /** A shown entry of the subject. The export appends it if it finds no other to follow the withheld ones. */
  readonly closingEntry?: EntryDraft;
}

/** A page may exceed this by one entry and still fit in a 2 MiB gateway frame. */
const PAGE_BYTES = 1 << 20;

/** Advances `position` as it writes. */
export class PageWriter {
  readonly position: ExportCursor;
  readonly #nodes: ReadNode;
  readonly #lines: string[] = [];
  #bytes = 0;
  #provenLast: number | undefined;

  constructor(position: ExportCursor, nodes: ReadNode) {
    this.position = position;
    this.#nodes = nodes;
  }

  get content(): Buffer {
    return Buffer.from(this.#lines.join(''));
  }

  write(line: string): void {
    this.#lines.push(line);
    this.#bytes += Buffer.byteLength(line);
  }

  /** Returns the `LEAF PROOF` fields. Write them before the next call: each proof builds on the previous one. */
  async placeOf(leafIndex: number): Promise<string> {
    const proof = await shortProof(leafIndex, this.#provenLast, this.position.treeSize, this.#nodes);
    this.#provenLast = leafIndex;
    return `${leafIndex} ${formatHashes(proof)}`;
  }

  /** @returns false if the page is full; the next page then starts with this entry */
  async add(
    { leafIndex, bytes, entry }: LoggedEntry,
    disclosure: Disclosure,
    signal?: AbortSignal,
  ): Promise<boolean> {
    this.position.from = leafIndex;
    const isShown = disclosure.isShown(entry);
    for (const reference of isShown ? referencesOf(membersOf(entry)) : []) {
      const recent = this.position.recent[reference.type];
      if (recent.includes(reference.name)) continue;
      if (this.#bytes >= PAGE_BYTES) return false;
      const content = await disclosure.attachment(reference, signal);
      if (content !== undefined && !(await this.#attach(reference, content))) return false;
      if (recent.push(reference.name) > RECENT[reference.type]) recent.shift();
    }
    if (this.#bytes >= PAGE_BYTES) return false;
    const place = await this.placeOf(leafIndex);
    this.write(
      isShown
        ? formatRecord('entry', place, textOf(bytes))
        : formatRecord('withheld', place, leafHash(bytes).toBase64()),
    );
    this.position.from = leafIndex + 1;
    return true;
  }

  /** @returns false if only part of the line fitted on the page */
  async #attach({ type, name }: Reference, content: Uint8Array): Promise<boolean> {
    if (type === 'cited') {
      this.write(formatRecord(type, await this.placeOf(Number(name)), textOf(content)));
      return true;
    }
    const line = formatRecord(type, name, content.toBase64());
    const end = this.position.offset + PAGE_BYTES - this.#bytes;
    this.write(line.slice(this.position.offset, end));
    this.position.offset = end < line.length ? end : 0;
    return end >= line.length;
  }
}

export function textOf(entry: Uint8Array): string {
  return Buffer.from(entry.buffer, entry.byteOffset, entry.length).toString();
}
