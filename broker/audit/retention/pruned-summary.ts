/** Computes the summary that replaces pruned entries: a few entries kept in full, and usage totals. */

import { isSharedDataKey } from '../entry/entry-details.ts';
import { type Entry, parseEntry } from '../entry/entry-format.ts';
import { addCiphertexts, type CiphertextSum, type PrunedSums, sumsOf } from '../publish/pruned-sums.ts';
import { UseSums } from '../reader/use-sums.ts';
import { KEY_LIST_OPERATION } from '../tlog/key-list.ts';
import { type Pruned, prunedBody } from '../tlog/pruned.ts';
import { rowOf } from '../write/batch.ts';

/** Verifiers, later entries or broker startup depend on these kinds and operations. */
const NEVER_PRUNED: ReadonlySet<string> = new Set([
  `log ${KEY_LIST_OPERATION}`,
  'log log.key',
  'log log.accept',
  'log log.restore',
  'log log.history',
  'log log.gap',
  'log log.witnesses',
  'policy activate',
  'software-generation start',
  'method renew-trust-bundle',
  'method Admin.AcceptGap',
]);

export class PrunedSummary {
  readonly #entries: Uint8Array[];
  readonly #uses: UseSums;
  readonly #ciphertexts: Map<string, CiphertextSum>;
  /** Maps a token name to the serial in its last retained login entry. */
  readonly #serials = new Map<unknown, unknown>();

  constructor(before: Pruned | undefined) {
    const { uses, ciphertexts } = sumsOf(before);
    this.#uses = new UseSums(uses);
    this.#ciphertexts = new Map(Object.entries(ciphertexts));
    this.#entries = [...(before?.entries.values() ?? [])];
    for (const bytes of this.#entries) this.#noteLogin(parseEntry(bytes));
  }

  add(entry: Entry, bytes: Uint8Array): void {
    const { kind, operation, decision, key, version, output, time } = entry;
    // A rejected policy changed nothing, but a `deny` in `log.witnesses` records a rejection that still applies.
    const isKept = (decision === 'allow' || kind === 'log') && NEVER_PRUNED.has(`${kind} ${operation}`);
    // Copy the bytes, because a view would retain its whole entry bundle.
    if (this.#noteLogin(entry) || isKept) this.#entries.push(Uint8Array.from(bytes));
    this.#uses.add(rowOf(entry, ''));
    if (kind !== 'key-use' || output?.kind !== 'ciphertext') return;
    const id = `${key}@${version}`;
    const one = { count: 1, lastAt: time, shared: Number(isSharedDataKey(entry)) };
    this.#ciphertexts.set(id, addCiphertexts(this.#ciphertexts.get(id), one));
  }

  /** Returns the content of the `pruned` file after its first line. */
  body(): Uint8Array {
    return prunedBody(JSON.stringify(this.sums()), this.#entries);
  }

  sums(): PrunedSums {
    return { uses: this.#uses.all(), ciphertexts: Object.fromEntries(this.#ciphertexts) };
  }

  /** True if the login binds a token name to a new serial. The broker recovers lost serials from such entries. */
  #noteLogin({ kind, operation, detail = {} }: Entry): boolean {
    if (
      kind !== 'token' ||
      operation !== 'login-accepted' ||
      this.#serials.get(detail['name']) === detail['token']
    )
      return false;
    this.#serials.set(detail['name'], detail['token']);
    return true;
  }
}
