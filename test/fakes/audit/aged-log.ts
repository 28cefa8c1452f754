/** An in-memory audit log and archive, whose first entries are past the retention period. */

import { hash } from 'node:crypto';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { signNote } from '../../../broker/audit/publish/signers.ts';
import type { Sequencer } from '../../../broker/audit/sequencer.ts';
import { AuditLogFixture, draftOf, ORIGIN } from './audit-log-fixture.ts';
import { FakeStorage } from './fake-storage.ts';
import { makeLogSigner } from './log-signer.ts';

export const DAY_MS = 86_400_000;

/** Returns a key-use entry for `workload` whose signature is the bytes of `text`. */
export function signatureDraft(workload: string, text: string): EntryDraft {
  return draftOf(workload, {
    version: 1,
    algorithm: 'Ed25519',
    attempts: [{ token: 'a', outcome: 'ok', performed: 'yes', micros: 1 }],
    output: { kind: 'signature', bytes: text.length, sha256: hash('sha256', text, 'base64url') },
  });
}

export class AgedLog extends AuditLogFixture {
  archive = new FakeStorage();
  /** Replaced by `signer` in entry 1, which is always in the pruned range. */
  readonly firstSigner = makeLogSigner(ORIGIN);

  /** Simulates a broker start with one week of retention. */
  async reopen(): Promise<Sequencer> {
    const { clock } = this;
    const log = await this.open({
      verifierKeys: [this.firstSigner.verifierKey],
      // Only the short timers for a fresh checkpoint and a retry ever fire.
      clock: {
        now: () => clock.now(),
        after: (ms, run) => clearImmediate.bind(null, ms < 1000 ? setImmediate(run) : undefined),
      },
    });
    log.retention.configure({ keepMs: 7 * DAY_MS, archive: this.archive });
    return log;
  }

  /** Creates a log with the key list and the `early` entries, then calls `age`. */
  async begin(...early: readonly EntryDraft[]): Promise<Sequencer> {
    const log = await this.reopen();
    const text = `lastmile-log-keys-v1\ntree 1 ${await log.reader.rootAt(1)}\nkey ${this.signer.verifierKey}\nretired ${this.firstSigner.verifierKey}\n`;
    const detail = { list: await signNote(text, [this.firstSigner]) };
    await log.append({
      kind: 'log',
      subject: 'lastmile',
      operation: 'log.key-list',
      decision: 'allow',
      detail,
    });
    await Promise.all(early.map((draft) => log.append(draft)));
    await this.age(log);
    return log;
  }

  /** Fills the entry bundle with uses of `old`, lets ten days pass, and publishes one use of `new`. */
  async age(log: Sequencer): Promise<void> {
    const { size } = log;
    await Promise.all(
      Array.from({ length: 256 - (size % 256) }, (_, i) =>
        log.append(signatureDraft('old', `old #${size + i}`)),
      ),
    );
    this.clock.jump(10 * DAY_MS);
    await log.append(signatureDraft('new', `new #${log.size}`));
    await log.publish();
  }
}
