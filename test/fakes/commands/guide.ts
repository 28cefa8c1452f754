/**
 * Runs the code blocks of a Markdown document, and tracks those that are unused.
 *
 * - An `sh` or unlabelled block holds commands. Bash runs them in turn with `lastmile` available, keeping variables and
 * the working directory. Each must exit with 0. A line that ends with `&&` is a command of its own.
 * - A `text` block directly below quotes their stdout or stderr: see {@link missingFrom}. A last line such as `[exit
 * code 3]` sets the last command's expected exit code.
 * - A `mermaid` block is a diagram, and is ignored.
 * - The test consumes other blocks with {@link Guide.take} or {@link Guide.shows}.
 * - An instance in the reader's `.lastmile` replaces `/etc/lastmile`, as docs/guides/example-identities.md says.
 *
 * End a test with `expect(guide.left()).toEqual([])`.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { MAIN } from '../instance/instance.ts';
import { typeIn } from './terminal.ts';

/** Replacements for placeholders in the document, such as `SERIAL`, a port or `/opt`. They also apply to quoted output. */
export type Filling = Readonly<Record<string, string>>;

export interface Reader {
  readonly cwd: string;
  /** Added to the test's own `PATH` variable to form the environment. */
  readonly env?: Readonly<Record<string, string>>;
  readonly fill?: Filling;
  /** The `lastmile` to run. Defaults to this tree's, in-process where the command allows. */
  readonly program?: string;
  /** A command that executes each shell in a working directory, such as `nsenter`. It needs `program`. */
  readonly wrapper?: (cwd: string) => readonly string[];
  /** Stubs, by command prefix, for commands that tests cannot run, such as `systemctl`. A stub may return the output. */
  readonly instead?: Readonly<Record<string, (command: string) => unknown>>;
}

interface Block {
  /** The headings above it, from the title down. */
  readonly headings: readonly string[];
  readonly line: number;
  readonly language: string;
  readonly text: string;
  quote?: string;
}

interface Ended {
  readonly code: number | null;
  readonly printed: string;
}

const HEADING_OR_BLOCK = /^(#+) ([^\n]+)$|^( *)```(\w*)\n(.*?)\n\3```$/gms;
/** Matches one command, including a here-document and the lines that follow a final `\`, `|` or `||`. */
const COMMAND = /^(?:.*\\\n)*.*<<'?(\w+)'?.*\n[\s\S]*?^\1$|^(?:.*[\\|]\n)*.+$/gm;
const QUOTED = /'[^']*'/g;
/** Commands that test/fakes/commands/terminal.ts cannot run in-process. */
const NEEDS_A_PROCESS = /^lastmile (serve|init|demo|doctor|audit accept)\b/;
const TIME = /\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?Z?/;
const HEX = /\b[0-9a-f]{12,}\b/;

const literal = (text: string): string => text.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&');

/** Splits a block into its commands, without comments. */
export const commandsOf = (text: string): string[] =>
  (text.match(COMMAND) ?? []).filter((line) => line[0] !== '#');

export function blocksOf(markdown: string): Block[] {
  const blocks: Block[] = [];
  let headings: readonly string[] = [];
  let end = 0;
  for (const match of markdown.matchAll(HEADING_OR_BLOCK)) {
    const [whole, level, heading = '', indent = '', language, body = ''] = match;
    if (level !== undefined) {
      headings = [...headings.slice(0, level.length - 1), heading];
      continue;
    }
    if (language === 'mermaid') continue;
    const text = body.replaceAll(new RegExp(`^${indent}`, 'gm'), '');
    const above = markdown.slice(end, match.index).trim() === '' ? blocks.at(-1) : undefined;
    if (language === 'text' && above?.language === 'sh' && above.quote === undefined) above.quote = text;
    else {
      const line = markdown.slice(0, match.index).split('\n').length;
      blocks.push({ headings, line, language: language || 'sh', text });
    }
    end = match.index + whole.length;
  }
  return blocks;
}

/**
 * Returns the first line of `quote` that does not appear in order in `printed`. A quote may omit output and wrap long
 * lines. `…` matches anything within a line, a timestamp matches any timestamp, and twelve or more hex digits match any
 * such run.
 */
export function missingFrom(printed: string, quote: string): string | undefined {
  let rest = printed;
  for (const line of quote.split('\n').map((each) => each.trim())) {
    if (line === '') continue;
    const pattern = line.split(new RegExp(`(${TIME.source}|${HEX.source}|…|\\s+)`)).map((piece, index) => {
      if (index % 2 === 0) return literal(piece);
      if (piece === '…') return '.*?';
      return [TIME, HEX].find((kind) => kind.test(piece))?.source ?? '\\s+';
    });
    const found = new RegExp(`(?<!\\S)${pattern.join('')}(?!\\S)`).exec(rest);
    if (found === null) return line;
    rest = rest.slice(found.index + found[0].length);
  }
  return undefined;
}

export class Guide {
  readonly #path: string;
  readonly #reader: Reader;
  readonly #blocks: readonly Block[];
  readonly #left: Block[];
  #cwd: string;
  #env: Record<string, string>;

  /** @param path from the root of the repository, or absolute */
  constructor(path: string, reader: Reader) {
    this.#path = path;
    this.#reader = reader;
    this.#blocks = blocksOf(readFileSync(new URL(path, new URL('../../../', import.meta.url)), 'utf8'));
    this.#left = [...this.#blocks];
    this.#cwd = reader.cwd;
    const { PATH = '', NODE_COMPILE_CACHE = '' } = process.env;
    this.#env = { PATH, NODE_COMPILE_CACHE, ...reader.env };
  }

  /**
   * Runs the next block under the heading with this prefix, and returns its output. `''` selects the whole document.
   * @throws Error with the command and its output if the exit code or output differs from the document
   */
  async next(heading = '', fill: Filling = {}): Promise<string> {
    const block = this.#shift(heading);
    const where = `${this.#path}:${block.line}`;
    if (block.language !== 'sh') throw new Error(`${where} is ${block.language}, not commands`);
    const [, quote = '', exitCode = '0'] =
      /^(.*?)(?:\[exit code (\d+)\])?$/s.exec(this.#filled(block.quote ?? '', fill)) ?? [];
    const commands = commandsOf(this.#filled(block.text, fill)).map((line) => line.replace(/ &&$/, ''));
    let all = '';
    for (const [index, command] of commands.entries()) {
      const { code, printed } = await this.run(command);
      if (code !== (index === commands.length - 1 ? Number(exitCode) : 0))
        throw new Error(`${where}: ${command}\nended with ${code}:\n${printed}`);
      all += printed;
    }
    this.#compare(block, all, quote);
    return all;
  }

  /** Runs consecutive command blocks under a heading. @throws Error as `next` does, or if there is no block */
  async follow(heading = '', fill: Filling = {}): Promise<string> {
    let printed = await this.next(heading, fill);
    while (this.#under(heading)?.language === 'sh') printed += await this.next(heading, fill);
    return printed;
  }

  /** Returns the next block under a heading, such as a file or a query, and marks it as used. */
  take(heading = '', fill: Filling = {}): string {
    return this.#filled(this.#shift(heading).text, fill);
  }

  /** Compares the next block under a heading with other output, such as the broker's log. @throws Error on a mismatch */
  shows(heading: string, seen: string, fill: Filling = {}): void {
    const block = this.#shift(heading);
    this.#compare(block, seen, this.#filled(block.text, fill));
  }

  /** Drops the blocks under a heading that another test follows. */
  without(heading: string): this {
    while (this.#under(heading) !== undefined) this.#shift(heading);
    return this;
  }

  /** Keeps only the blocks under these headings, for a page that covers several tools. */
  only(...prefixes: readonly string[]): this {
    const isWanted = (heading: string) => prefixes.some((prefix) => heading.startsWith(prefix));
    const kept = this.#left.filter(({ headings }) => headings.some(isWanted));
    this.#left.splice(0, this.#left.length, ...kept);
    return this;
  }

  /** Lists the location and first line of each unused block. */
  left(): readonly string[] {
    return this.#left.map(({ line, text }) => `${this.#path}:${line}: ${text.split('\n')[0]}`);
  }

  /** Runs any command in the reader's shell, without checking its exit code. */
  async run(command: string): Promise<Ended> {
    const { program, instead = {} } = this.#reader;
    const standIn = Object.entries(instead).find(([start]) => command.startsWith(start))?.[1];
    if (standIn !== undefined) {
      const printed = await standIn(command);
      return { code: 0, printed: typeof printed === 'string' ? printed : '' };
    }
    const isAlone = command.startsWith('lastmile ') && !/[|&;<>(`]/.test(command.replaceAll(QUOTED, ''));
    if (!isAlone || program !== undefined || NEEDS_A_PROCESS.test(command))
      return await this.#inBash(this.#lastmileAsProcess(), command);
    // Run in-process, because a process takes a second to start. Bash still expands the arguments.
    const words = await this.#inBash(`lastmile() { printf '%s\\0' "$@"; }`, command);
    if (words.code !== 0) return words;
    const { code, out, err } = await typeIn(this.#cwd, words.printed.split('\0').slice(0, -1), '', this.#env);
    return { code, printed: Buffer.from(out + err, 'latin1').toString('utf8') };
  }

  /**
   * Pastes a block into an interactive bash without `errexit` or `pipefail`, from the first line that has `start` to the
   * block's end. The block may have been used. Stubs do not apply, and the variables that it sets are not kept.
   * @throws Error if the commands close the shell or read its input
   */
  async paste(start: string, fill: Filling = {}): Promise<Ended> {
    const block = this.#blocks.find(({ language, text }) => language === 'sh' && text.includes(start));
    if (block === undefined) throw new Error(`${this.#path} has no command with "${start}"`);
    const text = block.text.slice(block.text.lastIndexOf('\n', block.text.indexOf(start)) + 1);
    const bash = ['bash', '--norc', '--noediting', '-i'];
    const [shell, ...words] = [...(this.#reader.wrapper?.(this.#cwd) ?? []), ...bash];
    // In its own session, the shell cannot take over the terminal that runs the tests.
    const child = spawn(shell!, words, {
      cwd: this.#cwd,
      env: this.#env,
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    const setUp = `PS1= PS2=; unset HISTFILE; ${this.#lastmileAsProcess()}; exec 2>&1`;
    child.stdin.end(`${setUp}\n${this.#filled(text, fill)}\necho "[status $?]"\n`);
    const [output] = await Promise.all([textOf(child.stdout), once(child, 'close')]);
    const [, printed = '', code] = /^(.*)\[status (\d+)\]\n/s.exec(output) ?? [];
    if (code === undefined) throw new Error(`${this.#path}:${block.line} ended the shell:\n${output}`);
    return { code: Number(code), printed };
  }

  #lastmileAsProcess(): string {
    return `lastmile() { '${process.execPath}' '${this.#reader.program ?? MAIN}' "$@"; }`;
  }

  async #inBash(lastmile: string, command: string): Promise<Ended> {
    // Close descriptor 3 for the command, so that background processes cannot keep it open.
    const script = `${lastmile}\ntrap 'env -0 >&3' EXIT\nset -aeu -o pipefail\n{\n${command}\n} 2>&1 3>&-`;
    const [shell, ...words] = [...(this.#reader.wrapper?.(this.#cwd) ?? []), 'bash', '--norc', '-c', script];
    const child = spawn(shell!, words, {
      cwd: this.#cwd,
      env: this.#env,
      stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    });
    const [[code], out, err, variables = ''] = await Promise.all([
      once(child, 'close') as Promise<[number | null]>,
      ...[1, 2, 3].map((descriptor) => textOf(child.stdio[descriptor] as Readable)),
    ]);
    const pairs = [...variables.matchAll(/([^=\0]+)=([^\0]*)\0/g)].filter(([, name]) => name !== 'SHLVL');
    if (pairs.length > 0) this.#env = Object.fromEntries(pairs.map(([, name, value]) => [name, value]));
    this.#cwd = this.#env['PWD'] ?? this.#cwd;
    return { code, printed: `${out}${err}` };
  }

  #under(heading: string): Block | undefined {
    return this.#left.find(({ headings }) => ['', ...headings].some((each) => each.startsWith(heading)));
  }

  #shift(heading: string): Block {
    const block = this.#under(heading);
    if (block === undefined) throw new Error(`${this.#path} has no block left under "${heading}"`);
    this.#left.splice(this.#left.indexOf(block), 1);
    return block;
  }

  /** Replaces in one pass, longest placeholder first, so that replacements are not replaced again. */
  #filled(text: string, fill: Filling): string {
    const local = existsSync(join(this.#reader.cwd, '.lastmile')) ? { '/etc/lastmile': '.lastmile' } : {};
    const all: Filling = { ...local, ...this.#reader.fill, ...fill };
    const names = Object.keys(all).sort((a, b) => b.length - a.length);
    if (names.length === 0) return text;
    return text.replaceAll(new RegExp(names.map(literal).join('|'), 'g'), (name) => all[name]!);
  }

  #compare(block: Block, printed: string, quote: string): void {
    const missing = missingFrom(printed, quote);
    if (missing !== undefined)
      throw new Error(`${this.#path}:${block.line} quotes\n${missing}\nwhich is not in:\n${printed}`);
  }
}
