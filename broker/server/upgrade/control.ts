/** Handles operators' upgrade, rollback and drain requests, and reports their status. */

import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync } from 'node:fs';
import type { BrokerControl } from '../../api/control/broker-service.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmile, lastmileLine } from '../../base/command-hint.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm, alarmText } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import type { RollbackRule, StoredData } from '../../state/capabilities/row.ts';
import { revealedSocketAlarms } from '../status/unit-sandbox.ts';
import { installedNodeAlarms } from './installed-node.ts';
import type { Offer, Upgrade } from './messages.ts';
import { checkProgram, holdProgram } from './program.ts';
import { RollbackTarget } from './rollback.ts';
import { programOutsideWindow } from './window.ts';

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
  storedData: StoredData | undefined;
  readonly #options: ControlOptions;
  #requested = Promise.withResolvers<Upgrade>();
  #last:
    | { readonly upgrade: Upgrade; readonly state: 'running' | 'done' | 'failed'; readonly problem: string }
    | undefined;
  #previous = '';
  #noWayBack = '';
  #target: RollbackTarget | undefined;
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
    const unsupported = await programOutsideWindow(program);
    if (unsupported !== undefined) throw this.#conflict(unsupported);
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
  markAsNewBroker(upgrade: Upgrade & Pick<Offer, 'features'>, noWayBack: string): void {
    this.#last = { upgrade, state: 'running', problem: '' };
    this.#previous = noWayBack === '' ? upgrade.previous : '';
    this.#noWayBack = noWayBack;
    // Also if `--back` is impossible, because a manual rollback needs that build too.
    holdProgram(upgrade.previous);
    this.#target = new RollbackTarget(upgrade);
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

  async describe() {
    const noWayBack = await this.#rollbackBlocker();
    const previous = noWayBack === '' ? this.#previous : '';
    const rollbackWarnings = previous === '' ? [] : await this.#rollbackProblems('warns');
    const needsHost = previous === '' ? [] : await this.#rollbackProblems('host');
    const { upgrade, state, problem } = this.#last ?? {};
    const { program, installed } = this.#options;
    return exactly<ResponseOf<'Admin', 'GetUpgrade'>>()({
      version: VERSION,
      program,
      installed,
      pid: process.pid,
      previous,
      noWayBack,
      rollbackWarnings,
      rollbackNeedsHost: needsHost.join('; '),
      stateDirectory: '',
      restartReason: this.restartReason(),
      id: upgrade?.id,
      state,
      problem,
    });
  }

  restartReason(): string {
    return installedNodeAlarms(this.#options.installed).map(alarmText).join();
  }

  alarms(): readonly Alarm[] {
    return [
      ...this.#programAlarms(),
      ...installedNodeAlarms(this.#options.installed),
      ...revealedSocketAlarms(),
    ];
  }

  #programAlarms(): readonly Alarm[] {
    const { installed, program } = this.#options;
    const next = existsSync(installed) ? realpathSync(installed) : undefined;
    if (next === program) return [];
    const summary = `${program} is running, but ${installed} points to ${next ?? 'nothing'}, which a restart would run`;
    const command = lastmileLine`upgrade --reason '…'`;
    const pointBack = {
      page: 'docs/guides/upgrade.md#roll-back',
      note: 'point it back, by installing the running build',
    } as const;
    // After a rollback, the installed build is the one that was abandoned.
    const either = [
      { command, when: 'you want the installed build' },
      { ...pointBack, when: 'you want the running build' },
    ] as const;
    return [
      alarm('installed-build-differs', {
        summary,
        remedy: next === undefined ? [pointBack] : either,
      }),
    ];
  }

  async #rollbackProblems(effect: RollbackRule['effect']): Promise<string[]> {
    if (this.#target === undefined) return [];
    if (this.storedData === undefined) {
      throw new Failure('BUSY', 'the state is not open yet', { because: 'broker-restarting' });
    }
    return await this.#target.problems(effect, this.storedData);
  }

  /** Returns why a rollback is permanently impossible, or an empty string. */
  async #rollbackBlocker(): Promise<string> {
    const [problem] = await this.#rollbackProblems('ends');
    return problem ?? this.#noWayBack;
  }

  async #requireWayBack(): Promise<void> {
    const blocker = await this.#rollbackBlocker();
    if (blocker !== '') throw this.#conflict(blocker);
    if (this.#previous === '') {
      throw this.#conflict(
        `it has not replaced another build: install the one you want as ${this.#options.installed}, then ${lastmile`upgrade --reason '…'`}`,
      );
    }
    const problems = await this.#rollbackProblems('blocks');
    if (problems.length > 0) throw this.#conflict(problems.join('; '));
  }

  #requireNoUpgrade(): void {
    if (this.#last?.state === 'running')
      throw this.#conflict(
        `an upgrade to ${this.#last.upgrade.program} is in progress: repeat the command when it has finished`,
      );
  }

  #conflict(why: string): Failure {
    return new Failure('CONFLICT', `${this.#options.program} (${VERSION}) is still serving; ${why}`, {
      because: 'upgrade-refused',
    });
  }
}
