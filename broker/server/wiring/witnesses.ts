/** Connects the audit log to the witnesses in `audit.witnesses`, through the egress process. */

import type { EgressProcess } from '../../api/egress/parent/egress-supervisor.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { readWitnessPolicyFile } from '../../audit/witness/policy-file.ts';
import { noWitnessAlarm } from '../../audit/witness/witness-alarms.ts';
import type { AddCheckpoint } from '../../audit/witness/witness-client.ts';
import { NO_WITNESSES, WitnessRecord } from '../../audit/witness/witness-record.ts';
import { WitnessRounds, type WitnessStatus } from '../../audit/witness/witness-rounds.ts';
import { systemClock } from '../../audit/write/clock.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { PreparedReload, ReloadableComponent } from '../config/reloadable.ts';
import { waitAtMost } from '../process/timeout.ts';

/** Added to the witness timeout, because the egress process may still be starting. */
const EGRESS_GRACE_MS = 10_000;
const FLUSH_MS = 2_000;

interface LogWitnessesOptions {
  readonly config: LastmileConfig;
  readonly signedLog: { readonly audit: Sequencer; onSigned(listener: () => void): void };
  readonly pagesAndEgress: { readonly egress: Pick<EgressProcess, 'call'> | undefined };
  readonly log: Log;
}

export class LogWitnesses implements ReloadableComponent {
  readonly #options: LogWitnessesOptions;
  readonly #audit: Sequencer;
  readonly #record: WitnessRecord;
  #config: LastmileConfig;
  #rounds: WitnessRounds | undefined;

  private constructor(options: LogWitnessesOptions, record: WitnessRecord) {
    this.#options = options;
    this.#audit = options.signedLog.audit;
    this.#record = record;
    this.#config = options.config;
  }

  static async open(options: LogWitnessesOptions): Promise<LogWitnesses> {
    const witnesses = new LogWitnesses(options, await WitnessRecord.open(options.signedLog.audit));
    options.signedLog.onSigned(() => void witnesses.#rounds?.submit());
    await witnesses.#applyPolicy();
    return witnesses;
  }

  /**
   * Consults the witnesses before serving and, if the stored checkpoint can reveal a fork, before the log's key signs.
   * Unreachable ones do not block startup. `isHandedOver` is true in an upgrade. @throws AuditError AUDIT_INCONSISTENT
   */
  async start(connectSigner: () => Promise<void>, isHandedOver: boolean): Promise<void> {
    const rounds = isHandedOver ? undefined : this.#rounds;
    const ask = async (): Promise<void> => {
      await rounds?.submit();
      if (this.#audit.failure?.reason === 'AUDIT_INCONSISTENT') throw this.#audit.failure;
    };
    await ask();
    await connectSigner();
    if (rounds?.needsNewerCheckpoint !== true) return;
    await this.#audit
      .publish()
      .catch((error: unknown) => this.#warn('cannot contact the witnesses yet', error));
    await ask();
  }

  async prepare(next: LastmileConfig, before: LastmileConfig): Promise<PreparedReload> {
    return {
      commit: async () => {
        this.#config = next;
        if (next.witnesses?.policy.sha256 !== before.witnesses?.policy.sha256) await this.#applyPolicy();
        void this.#rounds?.submit();
      },
    };
  }

  revertedSettings({ witnesses }: LastmileConfig): readonly string[] {
    if (witnesses === undefined) return [];
    const { path, sha256 } = witnesses.policy;
    try {
      return readWitnessPolicyFile(path).sha256 === sha256 ? [] : [`its witness policy ${path} has changed`];
    } catch (error) {
      return [`its witness policy ${path} cannot be used: ${(error as Error).message}`];
    }
  }

  status(): { readonly witnessedSize: number; readonly witnesses: readonly WitnessStatus[] } {
    return { witnessedSize: this.#rounds?.witnessed?.treeSize ?? 0, witnesses: this.#rounds?.status() ?? [] };
  }

  alarms(): Alarm[] {
    return this.#rounds?.alarms() ?? [noWitnessAlarm()];
  }

  /** Tries briefly to get the last entries cosigned before a graceful shutdown. Never rejects. */
  async flush(): Promise<void> {
    if (this.#rounds === undefined || this.#audit.failure !== undefined) return;
    await waitAtMost(FLUSH_MS, this.#audit.reader.witnessedCheckpoint()).catch((error: unknown) =>
      this.#warn('the last entries are not witnessed', error),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#rounds?.close();
  }

  async #applyPolicy(): Promise<void> {
    await this.#rounds?.close();
    const { witnesses, audit } = this.#config;
    this.#rounds =
      witnesses &&
      new WitnessRounds({
        policy: witnesses.policy,
        log: this.#audit,
        record: this.#record,
        storage: new FileStorage(audit.directory),
        send: this.#send,
        clock: systemClock,
        onWarning: (message, error) => this.#warn(message, error),
      });
    this.#audit.reader.setCosigning(this.#rounds);
    if (witnesses === undefined) await this.#record.put(NO_WITNESSES);
  }

  readonly #send: AddCheckpoint = async ({ url }, request) => {
    const timeoutMs = (this.#config.witnesses?.timeoutMs ?? 0) + EGRESS_GRACE_MS;
    const answer = await this.#options.pagesAndEgress.egress?.call(
      'witness.add-checkpoint',
      { url },
      { timeoutMs, body: Buffer.from(request) },
    );
    const { status, body } = (answer ?? {}) as { status?: unknown; body?: unknown };
    if (typeof status !== 'number' || typeof body !== 'string')
      throw new Error('the egress process returned no response');
    return { status, body };
  };

  #warn(message: string, error: unknown): void {
    this.#options.log('warn', message, { error: String(error) });
  }
}
