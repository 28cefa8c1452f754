/** Handles operators' upgrade, rollback and drain requests, and reports their status. */

import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync } from 'node:fs';
import type { BrokerControl } from '../../api/control/broker-service.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { messageOf } from '../../common/unknown.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import { revealedSocketWarnings } from '../status/unit-sandbox.ts';
import { nodeRestartReason } from './installed-node.ts';
import { isLogCompressed } from './log-format.ts';
import type { Offer, Upgrade } from './messages.ts';
import { nodeMismatch, restartRollbackHint } from './node-support.ts';
import { checkProgram, holdProgram } from './program.ts';

interface ControlOptions {
  /** The program path that the first process was started with, without resolving symbolic links. */
  readonly installed: string;
  /** The real path of the running program. */
  readonly program: string;
  readonly isProduction: boolean;
  /** Shuts down the entire service gracefully. */
  readonly stop: () => void;
  readonly log: Log;
}

export class UpgradeControl implements BrokerControl {
  hasBoundOrManifest = (): boolean => false;
  hasSeats = (): boolean => false;
  isSwitchedOver = (): boolean => false;
  cutOffWorkloads = (): readonly string[] => [];
  readonly #options: ControlOptions;
  #requested = Promise.withResolvers<Upgrade>();
  #last:
    | { readonly upgrade: Upgrade; readonly state: 'running' | 'done' | 'failed'; readonly problem: string }
    | undefined;
  #previous = '';
  #noWayBack = '';
  /** Set if the replaced build reads only plain entry bundles. Such a build also predates `bind` and checksum lists. */
  #plainLogDirectory: string | undefined;
  #previousReadsSeats = true;
  #previousReadsSwitchedOver = true;
  #previousEnforcesCutOffs = true;
  #isDraining = false;

  constructor(options: ControlOptions) {
    this.#options = options;
    holdProgram(options.program);
  }

  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** Resolves when an operator requests an upgrade or a rollback. */
  get asked(): Promise<Upgrade> {
    return this.#requested.promise;
  }

  async replace(by: 'installed' | 'previous'): Promise<Upgrade> {
    const { installed, program: own, isProduction } = this.#options;
    if (by === 'previous') await this.#requireWayBack();
    const program = await checkProgram(by === 'installed' ? installed : this.#previous, isProduction).catch(
      (error: unknown) => {
        throw this.#conflict(
          `the ${by} build cannot be run: ${messageOf(error)}; fix that, then repeat the command`,
        );
      },
    );
    const mismatch = await nodeMismatch(program);
    if (mismatch !== undefined) throw this.#conflict(mismatch);
    this.#requireNoUpgrade();
    if (this.#isDraining)
      throw this.#conflict('it is being drained: start the new build after it has exited');
    // A repeated rollback must not return to the abandoned build.
    const previous = by === 'previous' ? '' : program === own ? this.#previous : own;
    const upgrade = { id: randomUUID(), program, previous };
    this.#last = { upgrade, state: 'running', problem: '' };
    this.#requested.resolve(upgrade);
    return upgrade;
  }

  drain(afterMs: number): void {
    this.#requireNoUpgrade();
    this.#isDraining = true;
    setTimeout(this.#options.stop, afterMs).unref();
  }

  /** `noWayBack` is the reason why a rollback is impossible, or empty. */
  markAsNewBroker(
    upgrade: Upgrade &
      Pick<
        Offer,
        'logDirectory' | 'readsCompressed' | 'readsSeats' | 'readsSwitchedOver' | 'enforcesCutOffs'
      >,
    noWayBack: string,
  ): void {
    this.#last = { upgrade, state: 'running', problem: '' };
    this.#previous = noWayBack === '' ? upgrade.previous : '';
    this.#noWayBack = noWayBack;
    // Also if `--back` is impossible, because a manual rollback needs that build too.
    holdProgram(upgrade.previous);
    this.#previousReadsSeats = upgrade.readsSeats === true;
    this.#previousReadsSwitchedOver = upgrade.readsSwitchedOver === true;
    this.#previousEnforcesCutOffs = upgrade.enforcesCutOffs === true;
    this.#plainLogDirectory = upgrade.readsCompressed ? undefined : upgrade.logDirectory;
  }

  /** Audits the upgrade's outcome, and allows the next one to start. `problem` is empty on success. */
  async conclude(audit: Pick<AuditLog, 'append'>, problem: string): Promise<void> {
    if (this.#last?.state !== 'running') return;
    const { log } = this.#options;
    const { upgrade } = this.#last;
    const isDone = problem === '';
    const detail = {
      upgrade: upgrade.id,
      program: upgrade.program,
      ...(isDone ? {} : { problem: problem.slice(0, 2048) }),
    };
    log(isDone ? 'info' : 'error', isDone ? 'upgrade: done' : 'upgrade: failed', detail);
    await audit
      .append({
        kind: 'method',
        subject: 'lastmile',
        operation: 'broker.upgrade',
        decision: 'allow',
        performed: isDone ? 'yes' : 'no',
        ...(isDone ? {} : { reason: 'CONFLICT' }),
        detail,
      })
      .catch((error: unknown) =>
        log('error', 'the outcome of the upgrade could not be written to the audit log', {
          error: String(error),
        }),
      );
    this.#requested = Promise.withResolvers();
    this.#last = { upgrade, state: isDone ? 'done' : 'failed', problem };
  }

  describe() {
    const { upgrade, state, problem } = this.#last ?? {};
    const { program, installed } = this.#options;
    const noWayBack = this.#rollbackBlocker();
    return exactly<ResponseOf<'Admin', 'GetUpgrade'>>()({
      version: VERSION,
      program,
      installed,
      pid: process.pid,
      previous: noWayBack === '' ? this.#previous : '',
      noWayBack,
      rollbackWarnings: noWayBack === '' ? this.#rollbackWarnings() : [],
      restartReason: this.restartReason(),
      id: upgrade?.id,
      state,
      problem,
    });
  }

  restartReason(): string {
    return nodeRestartReason(this.#options.installed);
  }

  warnings(): readonly string[] {
    const found = [...this.#programWarnings(), this.restartReason(), ...revealedSocketWarnings()];
    return found.filter((warning) => warning !== '');
  }

  #programWarnings(): readonly string[] {
    const { installed, program } = this.#options;
    const next = existsSync(installed) ? realpathSync(installed) : 'nothing';
    if (next === program) return [];
    return [
      `${program} is running, but ${installed} points to ${next}, which a restart would run: point it back, or ${lastmile`upgrade --reason '…'`}`,
    ];
  }

  #rollbackWarnings(): string[] {
    if (this.#previous === '' || this.#previousEnforcesCutOffs) return [];
    return this.cutOffWorkloads().map(
      (workload) =>
        `the previous build ignores the cut-off of ${workload}, and accepts its unexpired certificates and JWTs from before the freeze: to refuse them, run ${lastmile`freeze workload ${workload} --reason '…'`}`,
    );
  }

  /** Returns why a rollback is permanently impossible, or an empty string. */
  #rollbackBlocker(): string {
    if (this.#previousReadsSwitchedOver || !this.isSwitchedOver()) return this.#noWayBack;
    return 'the previous build cannot read the state, because the cluster has switched over: stay on this build or a later one';
  }

  async #requireWayBack(): Promise<void> {
    const blocker = this.#rollbackBlocker();
    if (blocker !== '') throw this.#conflict(blocker);
    if (this.#previous === '') {
      throw this.#conflict(
        `it has not replaced another build: install the one you want as ${this.#options.installed}, then ${lastmile`upgrade --reason '…'`}${restartRollbackHint()}`,
      );
    }
    const unreadable = await this.#unreadableByPrevious();
    if (unreadable === undefined) return;
    throw this.#conflict(`the previous build cannot read ${unreadable}: stay on this build or a later one`);
  }

  async #unreadableByPrevious(): Promise<string | undefined> {
    const requests = (terms: string): string =>
      `the stored approval requests that use ${terms}, which are kept for 30 days after they close`;
    if (!this.#previousReadsSeats && this.hasSeats()) return requests('a quorum with `all`');
    if (this.#plainLogDirectory === undefined) return undefined;
    if (await isLogCompressed(this.#plainLogDirectory)) {
      return 'the log, which now has compressed files (audit.compression)';
    }
    if (this.hasBoundOrManifest()) return requests('`bind` or `covers: manifest`');
    return undefined;
  }

  #requireNoUpgrade(): void {
    if (this.#last?.state === 'running')
      throw this.#conflict(
        `an upgrade to ${this.#last.upgrade.program} is in progress: repeat the command when it has finished`,
      );
  }

  #conflict(why: string): Failure {
    return new Failure('CONFLICT', `${this.#options.program} (${VERSION}) is still serving; ${why}`);
  }
}
