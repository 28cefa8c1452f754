/** Asks whoever sits at the terminal before something that is not easily undone. */

import { createInterface } from 'node:readline/promises';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from './context.ts';
import { printableLines } from './output.ts';

interface Question {
  /** `--yes` was given. */
  readonly isAgreed: boolean;
  readonly question: string;
  /** What has not happened when the answer is another than yes. */
  readonly otherwise: string;
  /** For scripts, where nobody can be asked. */
  readonly advice: string;
}

/** @throws CliError unless the answer is yes */
export async function confirm(context: CliContext, prompt: Question): Promise<void> {
  if (prompt.isAgreed) return;
  if (context.stdin.isTTY !== true)
    throw new CliError(EXIT.usage, 'nobody is there to be asked', { advice: prompt.advice });
  const terminal = createInterface({ input: context.stdin, output: context.stderr });
  try {
    const answer = await terminal.question(`${printableLines(prompt.question)} Write yes: `);
    if (answer.trim() !== 'yes') throw new CliError(EXIT.failed, prompt.otherwise);
  } finally {
    terminal.close();
  }
}
