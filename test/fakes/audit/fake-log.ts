import type { Appended, AuditError, AuditLog, EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { formatEntry } from './entry-text.ts';

/** An in-memory audit log. `hold` stalls appends like a slow disk, and `rejection` makes them fail. */
export class FakeLog implements AuditLog {
  readonly origin = 'log.example.org/test';
  failure: AuditError | undefined;
  /** Every entry that was written, key-proof entries among them. */
  readonly entries: EntryDraft[] = [];
  /** The drafts passed to `appendRefusal`. */
  readonly refusals: EntryDraft[] = [];
  /** Returns the error with which to fail this draft's append, if any. */
  rejection: (draft: EntryDraft) => AuditError | undefined = () => undefined;
  readonly overQuota = new Set<string>();
  #gate: { wait: Promise<void>; arrived: () => void } | undefined;

  get size(): number {
    return this.entries.length;
  }

  /** Only the key-use entries, without the broker's own events. */
  get uses(): readonly EntryDraft[] {
    return this.entries.filter(({ kind }) => kind === 'key-use');
  }

  of(kind: EntryDraft['kind']): readonly EntryDraft[] {
    return this.entries.filter((entry) => entry.kind === kind);
  }

  /** Stalls appends until `release`. `reached` resolves once one is waiting. */
  hold(): { readonly reached: Promise<void>; readonly release: () => void } {
    let release = (): void => undefined;
    let arrived = (): void => undefined;
    const wait = new Promise<void>((resolve) => {
      release = () => {
        this.#gate = undefined;
        resolve();
      };
    });
    const reached = new Promise<void>((resolve) => {
      arrived = resolve;
    });
    this.#gate = { wait, arrived };
    return { reached, release };
  }

  async append(draft: EntryDraft): Promise<Appended> {
    await this.#write(draft);
    this.entries.push(asWritten(draft));
    return { leafIndex: this.entries.length - 1 };
  }

  async appendRefusal(draft: EntryDraft): Promise<Appended | undefined> {
    await this.#write(draft);
    this.refusals.push(asWritten(draft));
    return undefined;
  }

  isOverQuota(subject: string, peer?: string): boolean {
    return this.overQuota.has(subject) || this.overQuota.has(`${subject} ${peer}`);
  }

  /** Also runs the real formatter, so that an invalid draft fails the test. */
  async #write(draft: EntryDraft): Promise<void> {
    formatEntry(draft, { leaf: 0, time: '', salt: '', seq: 0, prev: '' });
    if (this.#gate !== undefined) {
      this.#gate.arrived();
      await this.#gate.wait;
    }
    const rejection = this.rejection(draft);
    if (rejection !== undefined) throw rejection;
  }
}

/** A field that is undefined is not in the entry. */
function asWritten(draft: EntryDraft): EntryDraft {
  return Object.fromEntries(Object.entries(draft).filter(([, value]) => value !== undefined)) as EntryDraft;
}
