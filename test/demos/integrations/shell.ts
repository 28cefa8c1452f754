/** Runs the demo's commands, and shows each with its output. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathWithAgent } from '../../fakes/agent/agent.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';

export const print = (text: string): void => void process.stdout.write(`${text}\n`);

/** Commands are split at spaces, except within single quotes. No shell interprets them. */
export class Shell implements Disposable {
  readonly instance: string;
  readonly #cwd: string;
  readonly #children: ChildProcess[] = [];

  constructor(cwd: string, instance: string) {
    this.#cwd = cwd;
    this.instance = instance;
  }

  read(name: string): Buffer {
    return readFileSync(join(this.#cwd, name));
  }

  write(name: string, content: string | Buffer): void {
    writeFileSync(join(this.#cwd, name), content);
  }

  /** Runs a set-up command without showing it. @throws Error with its output, if it fails */
  async quietly(command: string, onOutput: (soFar: string) => void = () => undefined): Promise<string> {
    const [program = '', ...args] = [...command.matchAll(/'([^']*)'|\S+/g)].map(
      ([word, quoted]) => quoted ?? word,
    );
    const env = { PATH: pathWithAgent(), HOME: this.#cwd, LASTMILE_INSTANCE: this.instance };
    let [code, output] = [0, ''];
    if (program === 'lastmile') {
      const ended = await typeIn(this.#cwd, args, '', env);
      [code, output] = [ended.code, Buffer.from(ended.out + ended.err, 'latin1').toString()];
    } else {
      const child = spawn(program, args, { cwd: this.#cwd, env, stdio: ['ignore', 'pipe', 'pipe'] });
      this.#children.push(child);
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (chunk) => {
          output += chunk;
          onOutput(output);
        });
      [code] = await once(child, 'close');
    }
    if (code !== 0) throw new Error(`${command} exited with ${code}:\n${output}`);
    return output;
  }

  /** @throws Error if the command fails, or if its output does not match */
  async run(command: string, expected = /^/): Promise<RegExpExecArray> {
    print(`\n$ ${command}`);
    const output = await this.quietly(command);
    if (output.trim() !== '') print(output.trimEnd());
    const match = expected.exec(output);
    if (match === null) throw new Error(`the output does not match ${expected}`);
    return match;
  }

  /** Shows only the part of the output that matches. @throws Error likewise */
  async excerpt(command: string, shown: RegExp): Promise<void> {
    print(`\n$ ${command}`);
    const output = await this.quietly(command);
    const match = shown.exec(output);
    if (match === null) throw new Error(`the output does not match ${shown}:\n${output}`);
    print(match[0]);
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill();
  }
}
