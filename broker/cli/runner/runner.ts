/** Runs every command that asks the broker: it parses, connects, prints the result and sets the exit code. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Omission } from '../../evidence/shared/omissions.ts';
import type { CliContext } from '../shared/context.ts';
import {
  type Arguments,
  type ArgumentsOf,
  addArguments,
  addOptions,
  argumentsOf,
  type FlagsOf,
  type Options,
} from '../shared/options.ts';
import { write } from '../shared/output.ts';
import { cutObserver } from './broker-cuts.ts';
import type { Connection } from './connections.ts';
import { printResult, type Views } from './printing.ts';

export interface Input<Args = unknown, Flags = unknown> {
  readonly args: Args;
  readonly flags: Flags & { readonly json?: boolean };
  readonly context: CliContext;
  readonly command: Command;
  /** Prints text before the result exists, as in a change of several steps. With `--json`, it prints nothing. */
  readonly say: (text: string) => Promise<void>;
}

interface Help {
  readonly description: string;
  /** Its line in its parent's help. By default, the first sentence of the description. */
  readonly summary?: string;
  readonly aliases?: readonly string[];
  /** Whole command lines. */
  readonly examples: readonly [string, ...string[]];
  /** Follows the examples. */
  readonly notes?: string;
}

interface Declaration<
  A,
  O,
  Flags,
  Client,
  Prepared,
  Result,
  Given = Input<ArgumentsOf<A>, FlagsOf<O> & Flags>,
> extends Help,
    Views<NoInfer<Result>, Given & { readonly prepared: NoInfer<Prepared> }> {
  readonly arguments?: A;
  readonly options?: O;
  readonly connection: Connection<Flags, Client>;
  /** The default of `--timeout`. */
  readonly timeoutSeconds?: number;
  /** Checks the command line and reads local files, before anything is sent. */
  readonly prepare?: (input: Given) => Prepared | Promise<Prepared>;
  readonly run: (client: Client, input: Given & { readonly prepared: NoInfer<Prepared> }) => Promise<Result>;
  /** Runs once the result is printed. @throws CliError if the result means an exit code other than 0 */
  readonly verdict?: (
    result: NoInfer<Result>,
    input: Given & { readonly prepared: NoInfer<Prepared> },
  ) => unknown;
}

/** A command with `--limit` does not compile until it says what that leaves out. */
type OmissionsIfLimited<O> = 'limit' extends keyof FlagsOf<O> ? { readonly omissions: unknown } : unknown;

type None = Record<never, never>;

const DETAILS = { '--details': 'on a terminal, print everything instead of a summary' };

/** Returns the function that declares the subcommands of `parent`. */
export function commandsOf(parent: Command, context: CliContext) {
  return <
    Flags,
    Client,
    // The compiler checks named views before it has inferred these two, and every view accepts `never`.
    Result = never,
    Prepared = never,
    const A extends Arguments = None,
    const O extends Options = None,
  >(
    name: string,
    declared: Declaration<A, O, Flags, Client, Prepared, Result> & OmissionsIfLimited<NoInfer<O>>,
  ): Command => {
    const command = describe(parent.command(name), declared);
    addArguments(command, declared.arguments ?? {});
    addOptions(command, { ...declared.options, ...(declared.brief && DETAILS) });
    declared.connection.addOptions(command, context, declared.timeoutSeconds);
    return command.action(() => execute(command, context, declared));
  };
}

function describe(command: Command, { description, summary, aliases = [], examples, notes }: Help): Command {
  if (summary !== undefined) command.summary(summary);
  const heading = examples.length === 1 ? 'Example' : 'Examples';
  const lines = examples.map((example) => `  ${example}\n`).join('');
  const rest = notes === undefined ? '' : `\n${notes}\n`;
  return command
    .description(description)
    .aliases(aliases)
    .addHelpText('after', `\n${heading}:\n${lines}${rest}`);
}

async function execute<A, O, Flags, Client, Prepared, Result>(
  command: Command,
  outer: CliContext,
  declared: Declaration<A, O, Flags, Client, Prepared, Result>,
): Promise<void> {
  const noticed = new Map<string, Omission>();
  const omit = (omission: Omission): unknown => noticed.set(omission.what, omission);
  const leftOut = (): Omission[] => [...noticed.values()].filter(({ count }) => count !== 0);
  const context: CliContext = { ...outer, omit, onResponse: cutObserver(omit) };
  const flags = command.opts<FlagsOf<O> & Flags & { readonly json?: boolean }>();
  const say = async (text: string): Promise<void> => {
    if (flags.json !== true) await write(context.stdout, text);
  };
  const given = { args: argumentsOf(command) as ArgumentsOf<A>, flags, context, command, say };
  const input = { ...given, prepared: (await declared.prepare?.(given)) as Prepared };
  // The result is printed while the connection is open, so that a long listing can be streamed.
  const answer = async (client: Client): Promise<void> => {
    const result = await declared.run(client, input);
    const omissions = (): Omission[] => {
      for (const omission of declared.omissions?.(result, input) ?? []) omit(omission);
      return leftOut().map(({ isBeyondLimit: _isBeyondLimit, ...shown }) => shown);
    };
    const isFormatGiven = command.getOptionValueSource('format') === 'cli';
    await printResult(result, { views: declared, input, context, flags, isFormatGiven, omissions });
    await declared.verdict?.(result, input);
    if (flags.json === true && command.getOptionValueSource('limit') === 'default') requireUncut(leftOut());
  };
  await declared.connection.open(context, flags, answer, command);
}

/** A script that chose no limit takes the list for the whole. @throws CliError with exit code 5 */
function requireUncut(omissions: readonly Omission[]): void {
  const cut = omissions.find(({ isBeyondLimit }) => isBeyondLimit);
  if (cut === undefined) return;
  throw new CliError(EXIT.incomplete, `the default limit cut the list, which lacks ${cut.what}`, {
    advice: [cut.advice ?? [], 'to accept one page, give --limit'].flat(),
  });
}
