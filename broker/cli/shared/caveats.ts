/** Decides which commands are incomplete if their broker says that its replicated state may be. */

import type { Command } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** Their result is the replicated state. Other commands only consult it, and so only warn. */
const LISTINGS: ReadonlySet<string> = new Set([
  'approvals list',
  'approvals show',
  'certificates list',
  'freezes',
  'keys consumers',
  'keys list',
  'keys pool list',
  'keys show',
  'policy history',
  'policy limits',
  'policy show',
]);

function pathOf(command: Command | null | undefined): string[] {
  return command?.parent ? [...pathOf(command.parent), command.name()] : [];
}

export function isListing(command: Command | undefined): boolean {
  return LISTINGS.has(pathOf(command).join(' '));
}

/** Call it after a command that got a response with a caveat. @throws CliError */
export function failIfListing(command: Command | undefined): void {
  if (!isListing(command)) return;
  throw new CliError(EXIT.incomplete, 'the answer may be incomplete', {
    advice: `query another broker with --control; ${lastmile`status`} shows what this one waits for`,
  });
}
