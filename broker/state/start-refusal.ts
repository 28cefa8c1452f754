/** Defines the refusals to start that an operator can end, each with its remedy. */

import { lastmileLine } from '../base/command-hint.ts';
import type { Remedy, Step } from '../base/remedy.ts';
import { stepText } from '../common/alarms/remedy-text.ts';
import { StateError } from './sqlite/database.ts';

const ACCEPT_LOG = lastmileLine`audit accept --reason '…'`;

export const RESTORE_OR_ACCEPT_LOG = 'docs/guides/harden.md#if-the-audit-log-is-inconsistent-at-startup';

/** Its message includes the remedy, for logs and for commands other than `serve`. */
export class StartRefusal extends StateError {
  readonly problem: string;
  /** The steps to take before the next start. Its `cluster` commands are for a running member. */
  readonly remedy: Remedy;

  constructor(problem: string, remedy: Remedy) {
    super(`${problem}: ${remedy.map(stepText).join('; ')}`);
    this.problem = problem;
    this.remedy = remedy;
  }
}

export function acceptLogStep(effect: string): Step {
  return { command: ACCEPT_LOG, when: 'no intact copy exists', note: `${effect}, which is audited` };
}

/** Returns the refusal that caused a failed start, with commands that select this broker's configuration. */
export function startRefusalOf(error: unknown, configFile: string): StartRefusal | undefined {
  const refusal = findRefusal(error);
  if (refusal === undefined) return undefined;
  const [first, ...rest] = refusal.remedy;
  return new StartRefusal(refusal.problem, [
    withConfig(first, configFile),
    ...rest.map((step) => withConfig(step, configFile)),
  ]);
}

function findRefusal(error: unknown): StartRefusal | undefined {
  if (error instanceof StartRefusal) return error;
  if (!(error instanceof Error)) return undefined;
  if ('reason' in error && error.reason === 'AUDIT_INCONSISTENT') return inconsistentLog(error.message);
  return findRefusal(error.cause);
}

function inconsistentLog(problem: string): StartRefusal {
  return new StartRefusal(problem, [
    {
      page: RESTORE_OR_ACCEPT_LOG,
      note: 'leave the directory untouched, investigate the cause, and restore a complete copy of the audit log',
    },
    acceptLogStep('accept its current state'),
  ]);
}

function withConfig(step: Step, configFile: string): Step {
  if (!('command' in step) || step.command !== ACCEPT_LOG) return step;
  return { ...step, command: lastmileLine`audit accept --config ${configFile} --reason '…'` };
}
