/** Parses command lines with the real CLI definitions, without running any command. */
import { PassThrough } from 'node:stream';
import { type Command, CommanderError } from 'commander';
import { buildProgram } from '../../broker/cli/program.ts';
import { words } from '../fakes/commands/shell-words.ts';

export { words };

function program(): Promise<Command> {
  const output = new PassThrough().resume();
  return buildProgram({
    stdout: output,
    stderr: output,
    stdin: new PassThrough(),
    env: {},
    cwd: '/',
  });
}

export interface Verb {
  /** Such as `keys create`. */
  readonly path: string;
  readonly command: Command;
  readonly isGroup: boolean;
}

function verbsOf(command: Command, path = ''): readonly Verb[] {
  return command.commands.flatMap((inner) =>
    [inner.name(), ...inner.aliases()].flatMap((name) => {
      const own = `${path} ${name}`.trim();
      return [{ path: own, command: inner, isGroup: inner.commands.length > 0 }, ...verbsOf(inner, own)];
    }),
  );
}

/** Every command and every group of commands. */
export const VERBS: readonly Verb[] = verbsOf(await program());

/** Every option of any command, as `--name`. */
export const OPTIONS: ReadonlySet<string> = new Set([
  '--help',
  '--version',
  ...VERBS.flatMap(({ command }) => command.options.flatMap(({ flags }) => flags.match(/--[\w-]+/g) ?? [])),
]);

/** Parses a line as `lastmile` does, without running it. @throws CommanderError if the line is invalid */
export async function parse(line: string): Promise<string> {
  return await parseWith(await program(), line);
}

/** Like `parse`, but fills each `{}` with a name, an operation, a number or a time. */
export async function parseFilled(line: string): Promise<string> {
  if (!line.includes('{}')) return await parse(line);
  const dated = line.replace('--since {} --until {}', '--since 2026-01-01 --until 2026-01-02');
  return await parse(line.replaceAll('{}', 'sign')).catch((error: unknown) =>
    error instanceof CommanderError && error.code === 'commander.invalidArgument'
      ? parse(dated.replace('--since {}', '--since 1h').replaceAll('{}', '1'))
      : Promise.reject(error),
  );
}

/** Like `parse`, for a command that is only mentioned and so may omit required arguments and options. */
export async function parseNamed(line: string): Promise<void> {
  if (VERBS.some(({ path, isGroup }) => isGroup && line === `lastmile ${path}`)) return;
  const whole = await program();
  for (const { command } of verbsOf(whole)) {
    for (const option of command.options) option.mandatory = false;
    for (const argument of command.registeredArguments) argument.required = false;
  }
  try {
    await parseWith(whole, line);
  } catch (error) {
    // `--help` exits with 0.
    const isNamed =
      error instanceof CommanderError &&
      (error.exitCode === 0 || error.code === 'commander.optionMissingArgument');
    if (!isNamed) throw error;
  }
}

async function parseWith(whole: Command, line: string): Promise<string> {
  let parsed: string | undefined;
  const record = (command: Command, path: string): void => {
    if (command.commands.length === 0) {
      command.action(() => {
        parsed = path;
      });
    }
    for (const inner of command.commands) record(inner, `${path} ${inner.name()}`.trim());
  };
  record(whole, '');
  await whole.parseAsync([...words(line)].slice(1), { from: 'user' });
  return parsed!;
}

/** Returns a parser that gives the command, arguments and options of a line as text, without validating the values. */
export async function valueReader(): Promise<(argv: readonly string[]) => unknown> {
  const whole = await program();
  let found: unknown;
  for (const { path, command, isGroup } of verbsOf(whole)) {
    for (const option of command.options) option.argParser((value, earlier) => [earlier, value]);
    for (const argument of command.registeredArguments) argument.argParser((value) => value);
    if (isGroup) continue;
    command.action(() => {
      found = JSON.parse(JSON.stringify({ path, args: command.args, options: command.opts() }));
    });
  }
  return (argv) => {
    found = undefined;
    whole.parse([...argv], { from: 'user' });
    if (found === undefined) throw new Error(`no command ran: ${argv.join(' ')}`);
    return found;
  };
}

/** The lines of a command's `--help` that show how it is used. */
export function examplesOf({ command }: Verb): readonly string[] {
  let help = '';
  command.configureOutput({
    writeOut: (text) => {
      help += text;
    },
  });
  command.outputHelp();
  const examples = help.split(/^Examples?:$/m)[1] ?? '';
  return [...examples.matchAll(/^ {2}(.*\blastmile .*)$/gm)].map((match) => match[1]!);
}
