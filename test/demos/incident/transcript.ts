/** Prints the demo's steps with their times, and runs and shows the operator's commands. */

import { shellWord } from '../../../broker/base/command-hint.ts';
import { onTerminal } from '../../fakes/commands/terminal.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';

export class Transcript {
  readonly #interrupted: AbortSignal;

  constructor(interrupted: AbortSignal) {
    this.#interrupted = interrupted;
  }

  /** @throws if the user has interrupted the demo */
  step(title: string): void {
    this.#interrupted.throwIfAborted();
    process.stdout.write(`\n[${process.uptime().toFixed(1).padStart(5)} s] ${title}\n`);
  }

  say(text: string): void {
    process.stdout.write(`${text.trimEnd().replace(/^(?=.)/gm, '  ')}\n`);
  }

  /** @throws Error with the command's output if it fails */
  async lastmile(at: At, ...args: readonly string[]): Promise<void> {
    this.say(await runLastmile(this.#typed(at, args)));
  }

  /** Like `lastmile`, for a report that a terminal shows as a summary. */
  async summary(at: At, ...args: readonly string[]): Promise<void> {
    this.say(await onTerminal(this.#typed(at, args)));
  }

  #typed({ directory }: At, args: readonly string[]): string[] {
    this.say(`$ lastmile ${args.map(shellWord).join(' ')}`);
    // The default timeout of 5 s is too short for a busy machine.
    return [...args, '--instance', directory, '--as', 'operator', '--timeout', '120'];
  }
}
