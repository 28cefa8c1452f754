/** Asks for confirmation on the terminal before an action that is hard to undo. */

import { createInterface } from 'node:readline/promises';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from './context.ts';
import { printableLines } from './output.ts';

interface Prompt {
  readonly isAgreed: boolean;
  readonly question: string;
  /** The error message if the user declines. */
  readonly otherwise: string;
  /** The hint to show if standard input is not a terminal. */
  readonly advice: string;
}

/** @throws CliError if the user does not type `yes`, or standard input is not a terminal */
export async function confirm(context: CliContext, prompt: Prompt): Promise<void> {
  if (prompt.isAgreed) return;
  if (context.stdin.isTTY !== true)
    throw new CliError(EXIT.usage, 'confirmation is required, but standard input is not a terminal', {
      advice: prompt.advice,
    });
  const terminal = createInterface({ input: context.stdin, output: context.stderr });
  try {
    const answer = await terminal.question(`${printableLines(prompt.question)} Type yes to confirm: `);
    if (answer.trim() !== 'yes') throw new CliError(EXIT.failed, prompt.otherwise);
  } finally {
    terminal.close();
  }
}
