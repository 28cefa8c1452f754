/** What operators ask of the running broker itself, and what they are told of it: upgrade, roll-back, drain. */

import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync } from 'node:fs';
import type { BrokerControl } from '../../api/control/broker-service.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { messageOf, type Upgrade } from './messages.ts';
import { checkProgram } from './program.ts';

interface ControlOptions {
  /** The program as the first process was given it, links unresolved. */
  readonly installed: string;
  /** Real path of the one that runs. */
  readonly program: string;
  readonly isProduction: boolean;
  /** Ends the whole service in order. */
  readonly stop: () => void;
  readonly log: Log;
}

export class Control implements BrokerControl {
  readonly #options: ControlOptions;
  #asked = Promise.withResolvers<Upgrade>();
  #last:
    | { readonly upgrade: Upgrade; readonly state: 'running' | 'done' | 'failed'; readonly problem: string }
    | undefined;
  #previous = '';
  #noWayBack = '';
  #isDraining = false;

  constructor(options: ControlOptions) {
    this.#options = options;
  }

  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** Resolves when an operator wants this broker replaced. */
  get asked(): Promise<Upgrade> {
    return this.#asked.promise;
  }

  async replace(by: 'installed' | 'previous'): Promise<Upgrade> {
    const { installed, program: own, isProduction } = this.#options;
    if (by === 'previous' && this.#noWayBack !== '') throw this.#conflict(this.#noWayBack);
    if (by === 'previous' && this.#previous === '')
      throw this.#conflict(
        `it has not replaced another build: install the one you want as ${installed}, then ${lastmile`upgrade --reason '…'`}`,
      );
    const program = await checkProgram(by === 'installed' ? installed : this.#previous, isProduction).catch(
      (error: unknown) => {
        throw this.#conflict(
          `the ${by} build is not run: ${messageOf(error)}; mend that, then repeat the command`,
        );
      },
    );
    this.#requireNoUpgrade();
    if (this.#isDraining) throw this.#conflict('it is being drained: start the new build when it has ended');
    // A roll-back that is repeated must not return to the build that was given up.
    const previous = by === 'previous' ? '' : program === own ? this.#previous : own;
    const upgrade = { id: randomUUID(), program, previous };
    this.#last = { upgrade, state: 'running', problem: '' };
    this.#asked.resolve(upgrade);
    return upgrade;
  }

  drain(afterMs: number): void {
    this.#requireNoUpgrade();
    this.#isDraining = true;
    setTimeout(this.#options.stop, afterMs).unref();
  }

  /** This broker is the new one of `upgrade`. @param noWayBack why the one before cannot follow it; empty: it can */
  cameBy(upgrade: Upgrade, noWayBack: string): void {
    this.#last = { upgrade, state: 'running', problem: '' };
    this.#previous = noWayBack === '' ? upgrade.previous : '';
    this.#noWayBack = noWayBack;
  }

  /** Puts on record how the running upgrade ended, and admits the next. @param problem empty: it went well */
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
        log('error', 'how the upgrade ended is not on record', { error: String(error) }),
      );
    this.#asked = Promise.withResolvers();
    this.#last = { upgrade, state: isDone ? 'done' : 'failed', problem };
  }

  describe(): object {
    const { upgrade, state, problem } = this.#last ?? {};
    const { program, installed } = this.#options;
    return {
      version: VERSION,
      program,
      installed,
      pid: process.pid,
      previous: this.#previous,
      noWayBack: this.#noWayBack,
      id: upgrade?.id,
      state,
      problem,
    };
  }

  warnings(): readonly string[] {
    const { installed, program } = this.#options;
    const next = existsSync(installed) ? realpathSync(installed) : 'nothing';
    if (next === program) return [];
    return [
      `${program} serves, but ${installed} leads to ${next}, which a restart would run: point it back, or ${lastmile`upgrade --reason '…'`}`,
    ];
  }

  #requireNoUpgrade(): void {
    if (this.#last?.state === 'running')
      throw this.#conflict(
        `an upgrade to ${this.#last.upgrade.program} is under way: repeat the command when that has ended`,
      );
  }

  #conflict(why: string): Failure {
    return new Failure('CONFLICT', `${this.#options.program} (${VERSION}) serves on; ${why}`);
  }
}
