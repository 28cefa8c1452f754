/** Reports what a user must still do before the broker sees a change. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { printable } from '../shared/output.ts';
import { approvalRequired } from '../shared/votes.ts';
import type { Deployment } from './deployment.ts';

const numbered = (steps: Iterable<string>): string[] => [...steps].map((step, i) => `${i + 1}. ${step}`);

export function stepsText(steps: ReadonlySet<string>): string {
  return steps.size === 0
    ? ''
    : `Not finished yet. Next:\n${numbered(steps)
        .map((step) => printable(step))
        .join('\n')}\n`;
}

/** Ends a command that cannot go on until the user has taken `steps`. */
export function blockedBy(problem: string, steps: Iterable<string>): CliError {
  return new CliError(EXIT.failed, problem, { advice: numbered([...steps, 'repeat this command']) });
}

/** An edited overlay is a finished job, but a change that waits for another host or for unforeseen votes is not. */
export function requireDelivered(
  { remote, awaited }: Deployment & { readonly awaited: ReadonlySet<string> },
  steps: ReadonlySet<string>,
): void {
  const [approval] = awaited;
  if (approval !== undefined) {
    throw approvalRequired(
      approval,
      'the change weakens a quorum, and is not active until it has those votes',
    );
  }
  if (remote === undefined || steps.size === 0) return;
  throw new CliError(
    EXIT.failed,
    "the change is not active, because the broker's files are on another host",
    {
      advice: 'take the steps that this command printed, or run it on that host',
    },
  );
}
