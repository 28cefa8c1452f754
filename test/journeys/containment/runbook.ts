/** Runs the commands that the compromise runbook and the impact report print, and no others. */

import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Deployment } from './deployment.ts';

const PAGE = readFileSync(new URL('../../../docs/runbooks/workload-compromised.md', import.meta.url), 'utf8');

/** Returns the commands in code blocks and code spans, without the program's name. */
const commandsIn = (text: string): string[] =>
  [...text.replaceAll('\\\n', '').matchAll(/(?<=^ *lastmile ).+|(?<=`lastmile )[^`]+/gm)].map(([line]) =>
    line.replace(/\s+/g, ' '),
  );

export class Runbook {
  readonly #run: Deployment['run'];
  readonly #afterFreeze: () => Promise<void>;

  /** @param afterFreeze runs before each impact report, when the runbook's first freeze is in place */
  constructor(run: Deployment['run'], afterFreeze: () => Promise<void>) {
    this.#run = run;
    this.#afterFreeze = afterFreeze;
  }

  /** Runs a section's commands in order. `fill` replaces placeholders; undefined omits the commands that have one. */
  async follow(heading: string, fill: Record<string, string | undefined>): Promise<void> {
    const section = PAGE.split(/^#+ /m).find((text) => text.startsWith(heading));
    const commands = commandsIn(section ?? '');
    expect(commands, `the commands under "${heading}"`).not.toEqual([]);
    for (const command of commands) {
      const used = Object.entries(fill).filter(([placeholder]) => command.includes(placeholder));
      if (used.some(([, value]) => value === undefined)) continue;
      const line = used.reduce(
        (text, [placeholder, value = '']) => text.replace(placeholder, value),
        command,
      );
      if (line.startsWith('audit impact')) await this.#assess(line);
      else await this.#run(line);
      // A token is dated in whole seconds, and the owner's next one must be later than the cut-off.
      if (line.includes('--new-credentials')) await delay(1000);
    }
  }

  /** Follows the steps that change access. Only a workload with a `profile` has a certificate to renew. */
  async steps(id: string, profile?: string): Promise<void> {
    const fill = {
      'spiffe://example.org/ns/payments/sa/api': id,
      'affected.jsonl': `${id.split('/').at(-1)}.jsonl`,
      NAME: profile,
    };
    for (const step of ['1.', '2.', '3.', '6.']) await this.follow(step, fill);
  }

  async #assess(line: string): Promise<void> {
    await this.#afterFreeze();
    const advised = commandsIn(await this.#run(line));
    for (const command of advised) {
      if (!/^(freeze|certificates revoke) /.test(command) || command.includes('SERIAL')) continue;
      await this.#run(command.replace('…', 'INC-12'));
    }
  }
}
