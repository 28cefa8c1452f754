import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import type { AuditLogOptions } from '../../../broker/audit/options.ts';
import { openAuditLog, type Sequencer } from '../../../broker/audit/sequencer.ts';
import { verifyLog } from '../../../broker/audit/tlog/verify/verify-log.ts';
import { readIfPresent } from '../../../broker/audit/write/storage.ts';
import { FakeClock } from './fake-clock.ts';
import { FakeStorage } from './fake-storage.ts';
import { makeLogSigner } from './log-signer.ts';

export const ORIGIN = 'log.example.org/broker-1';

export const draftOf = (workload: string, more: Partial<EntryDraft> = {}): EntryDraft => ({
  kind: 'key-use',
  subject: `spiffe://example.org/${workload}`,
  operation: 'sign',
  key: 'payments/jwt',
  decision: 'allow',
  ...more,
});

/**
 * An audit log's storage and signing key. Each `open` simulates a broker start. `close` closes every opened log, and
 * fails if the storage was misused.
 */
export class AuditLogFixture {
  storage = new FakeStorage();
  readonly clock = new FakeClock();
  readonly signer = makeLogSigner(ORIGIN);
  readonly #opened: Sequencer[] = [];

  async open(more: Partial<AuditLogOptions> = {}): Promise<Sequencer> {
    const log = await openAuditLog({
      storage: this.storage,
      origin: ORIGIN,
      indexPath: ':memory:',
      signer: this.signer,
      clock: this.clock,
      ...more,
    });
    this.#opened.push(log);
    return log;
  }

  /** Verifies the log offline, from its files alone. */
  verify() {
    return verifyLog({
      read: (path) => readIfPresent(this.storage, path),
      verifierKeys: [this.signer.verifierKey],
    });
  }

  async close(): Promise<void> {
    for (const log of this.#opened) await log.close();
    const { misuse } = this.storage;
    if (misuse.length > 0) throw new Error(`storage was misused: ${misuse.join('; ')}`);
  }
}
