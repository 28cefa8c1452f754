/** What stays in a log of the entries that are pruned: a few of them whole, and totals of the rest. */

import { type Entry, parseEntry } from '../entry/entry-format.ts';
import { type PrunedSums, sumsOf } from '../publish/pruned-sums.ts';
import { UseSums } from '../reader/use-sums.ts';
import { KEY_LIST_OPERATION } from '../tlog/key-list.ts';
import { type Pruned, prunedBody } from '../tlog/pruned.ts';
import { rowOf } from '../write/batch.ts';

/** By kind and operation: what verifiers, later entries or the broker's start rest on, however old it is. */
const KEPT_FOR_GOOD: ReadonlySet<string> = new Set([
  `log ${KEY_LIST_OPERATION}`,
  'log log.key',
  'log log.accept',
  'log log.restore',
  'log log.witnesses',
  'policy activate',
  'software-generation start',
  'method renew-trust-bundle',
]);

export class Remains {
  readonly #entries: Uint8Array[];
  readonly #uses: UseSums;
  readonly #ciphertexts: Map<string, { readonly count: number; readonly lastAt: string }>;
  /** By a token's name, the serial of its last login that is kept. */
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
    // A refused policy changed nothing; `deny` in `log.witnesses` is an objection that still stands.
    const isKept = (decision === 'allow' || kind === 'log') && KEPT_FOR_GOOD.has(`${kind} ${operation}`);
    // A copy: the view would keep its whole entry bundle in memory.
    if (this.#noteLogin(entry) || isKept) this.#entries.push(Uint8Array.from(bytes));
    this.#uses.add(rowOf(entry, ''));
    if (kind !== 'key-use' || output?.kind !== 'ciphertext') return;
    const id = `${key}@${version}`;
    this.#ciphertexts.set(id, { count: (this.#ciphertexts.get(id)?.count ?? 0) + 1, lastAt: time });
  }

  /** The file `pruned` after its first line. */
  body(): Uint8Array {
    return prunedBody(JSON.stringify(this.sums()), this.#entries);
  }

  sums(): PrunedSums {
    return { uses: this.#uses.all(), ciphertexts: Object.fromEntries(this.#ciphertexts) };
  }

  /** @returns whether it is a login to another token than its name stood for: a state that lacks the serial asks the log */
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
