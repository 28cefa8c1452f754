/** Builds and runs the `lastmile` command, and maps failures to messages and exit codes. */

import { Command, CommanderError } from 'commander';
import { EXIT } from '../common/errors/cli-error.ts';
import { isClosedPipe } from '../common/fs/standard-streams.ts';
import { withPriority } from '../common/telemetry/journal.ts';
import { VERSION } from '../common/telemetry/version.ts';
import { withoutSecretArguments } from '../common/text/secret-path.ts';
import type { Omission } from '../evidence/shared/omissions.ts';
import { TOP_LEVEL_COMMANDS } from './command-list.ts';
import { checkCommandFiles, wordsOf } from './input/command-files.ts';
import { refuseDashedFiles } from './input/dashed-files.ts';
import { failIfListing, isListing } from './shared/caveats.ts';
import { Confirmations } from './shared/confirmations.ts';
import type { CliContext } from './shared/context.ts';
import { requireWritten, withLostOutput } from './shared/lost-output.ts';
import { json, printable, printableLines, write } from './shared/output.ts';
import { OutputGuard } from './shared/output-guard.ts';
import { ProgressLine } from './shared/progress.ts';
import { enterInstanceAsRoot } from './shared/root-instance.ts';
import { checkPathOptions } from './shared/secret-options.ts';
import { withOutputTo } from './shared/terminal-size.ts';

export const EXIT_CODES = `
Exit codes:
  0  success, and all output was written
  1  request denied or failed, or output not written; the reason is on standard error
  2  invalid command line, file or client profile; nothing was sent
  3  no response: the broker is unreachable, or the request timed out
  4  verification failed for a signature, MAC, ciphertext, receipt or audit log
  5  incomplete: an audit log or a copy of one is valid but has missing data,
     a broker in the cluster has not confirmed a restrictive change,
     a removed workload still has access,
     a frozen name looks mistyped, only the broker vouches for its log key,
     the default limit cut the list of --json,
     no CRL tells verifiers of a revocation,
     or re-encrypt skipped a symbolic link
  6  serve: the broker was removed from its cluster
 78  serve: the add-ons are missing and cannot be built
`;

/** Loads only `verb`, if given, and lists the other commands by name. Usage errors may quote `argv`. */
export async function buildProgram(
  context: CliContext,
  verb?: string,
  argv: readonly string[] = [],
): Promise<Command> {
  const program = new Command('lastmile')
    .description('Use HSM keys as an attested workload, and operate the Lastmile broker.')
    .version(VERSION, '-V, --version', 'print the version')
    .exitOverride()
    .configureHelp({ subcommandDescription: summaryOf })
    .showHelpAfterError('(run with --help for an example)')
    .configureOutput({
      writeOut: (text) => context.stdout.write(printableLines(text)),
      writeErr: (text) => context.stderr.write(printableLines(text)),
      outputError: (text, writeErr) => writeErr(escapeQuotedLines(withoutSecretArguments(text, argv), argv)),
      getOutHelpWidth: () => 100,
      getErrHelpWidth: () => 100,
    })
    .addHelpText('after', EXIT_CODES);
  // `help keys list` prints the help of `keys`, which lists every subcommand.
  const typed = verb === undefined || argv[0] === 'help' ? undefined : argv[argv.indexOf(verb) + 1];
  const invocation = { typed, wholeProgram: () => buildProgram(context) };
  for (const { group, name, summary, load } of TOP_LEVEL_COMMANDS) {
    program.commandsGroup(group);
    if (verb === undefined || verb === name) await (await load())(program, context, invocation);
    else program.command(name);
    program.commands.find((command) => command.name() === name)?.summary(summary);
  }
  return program;
}

/** Returns a command's line in its parent's help. Defaults to the first sentence of its description. */
function summaryOf(command: Command): string {
  const [sentence = ''] = command.description().split(/\.(?:\s|$)/);
  return command.summary() || sentence.charAt(0).toLowerCase() + sentence.slice(1);
}

/** For `audit exprot --help`, commander would print the help of `audit` and not report the typo. */
function dropHelpAfterUnknownCommand(program: Command, argv: readonly string[]): readonly string[] {
  let at = program;
  for (const word of argv) {
    if (at.commands.length === 0 || word.startsWith('-') || word === 'help') break;
    const next = at.commands.find((command) => command.name() === word || command.aliases().includes(word));
    if (next === undefined) return argv.filter((other) => other !== '--help' && other !== '-h');
    at = next;
  }
  return argv;
}

/** Escapes line breaks that a message quotes from the command line, so that an argument cannot forge an output line. */
function escapeQuotedLines(text: string, argv: readonly string[]): string {
  // Split each argument, because a message may quote only the value of `--name=value`, or a normalized path.
  const parts = argv.flatMap((word) => word.split(/[=/]/)).filter((part) => part.includes('\n'));
  return parts.reduce(
    (escaped, part) => escaped.replaceAll(printable(part, '\n'), () => printable(part)),
    printable(text, '\n'),
  );
}

/**
 * Runs a command line, without the interpreter and script, and returns its exit code. Failures go to standard
 * error, with `--json` as `{"error": …}` beside any `warnings`. An unexpected error is a bug and is rethrown.
 */
export async function runCli(context: CliContext, argv: readonly string[]): Promise<number> {
  const confirmations = new Confirmations();
  const isJson = argv.find((word) => word === '--json' || word === '--') === '--json';
  const warnings = new Set<string>();
  const prioritised = (level: 'warn' | 'error', text: string): string =>
    context.isJournal === true ? withPriority(level, text) : text;
  const warn = (warning: string): void => {
    if (!isJson && !warnings.has(warning)) {
      context.stderr.write(prioritised('warn', `warning: ${printable(warning)}\n`));
    }
    warnings.add(warning);
  };
  let invoked: Command | undefined;
  let hasCaveat = false;
  const omissions: Omission[] = [];
  const onCaveat = (caveat: string): void => {
    hasCaveat = true;
    warn(caveat);
  };
  // Scripts for outages rely on exit code 0.
  const onStaleness = (warning: string): void => {
    if (isListing(invoked)) warn(warning);
  };
  // Report on standard error, so that standard output has the same format with and without a cluster.
  const end = async (failure?: { readonly json: object; readonly text: string }): Promise<void> => {
    const report = {
      ...failure?.json,
      ...confirmations.json(),
      ...(isJson && warnings.size > 0 ? { warnings: [...warnings] } : {}),
      ...(omissions.length > 0 && { omissions }),
    };
    if (Object.keys(report).length === 0) return;
    const text = isJson ? json(report) : confirmations.text() + escapeQuotedLines(failure?.text ?? '', argv);
    await write(context.stderr, failure === undefined ? text : prioritised('error', text));
  };
  const progress = new ProgressLine(context);
  try {
    const verb = argv.find((word) => word !== 'help' && !word.startsWith('-')) ?? '';
    const hooks = {
      warn,
      onCaveat,
      onStaleness,
      onOmissions: (more: readonly Omission[]) => omissions.push(...more),
      onConfirmation: confirmations.record,
      onProgress: progress.update,
      outputs: new OutputGuard(context.cwd),
    };
    const program = await buildProgram({ ...context, ...hooks }, verb, argv);
    refuseDashedFiles(context.cwd, program, argv);
    program.hook('preAction', async (_, command) => {
      invoked = command;
      checkPathOptions(context.cwd, command);
      await enterInstanceAsRoot({ ...context, warn }, command);
      checkCommandFiles(hooks.outputs, context, command);
      // The progress line would overwrite input that is typed for `-`.
      if (context.stdin.isTTY === true && argv.includes('-')) return;
      progress.start(wordsOf(command).join(' '));
    });
    const words = [...dropHelpAfterUnknownCommand(program, argv)];
    await withOutputTo(context.stdout, () => program.parseAsync(words, { from: 'user' })).finally(() =>
      progress.stop(),
    );
    confirmations.requireAll();
    confirmations.warnIfOnlyCopy(warn);
    if (hasCaveat) failIfListing(invoked);
    // A broker's exit code tells its service manager how it stopped, and its log reports the lost output.
    if (verb !== 'serve') await requireWritten(context);
    await end();
    if (verb !== 'serve') await requireWritten(context);
    return EXIT.ok;
  } catch (thrown) {
    const error = await withLostOutput(context, thrown);
    // commander has already printed the help or the error.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    // The reader closed the pipe, as `head` does.
    if (isClosedPipe(error)) return EXIT.failed;
    // Imported here because it loads the protobuf definitions, which `--help` does not need.
    const { formatReport, reportJson, failureReportOf } = await import('./shared/failure.ts');
    const report = failureReportOf(error);
    if (report === undefined) throw error;
    const text = formatReport({ ...report, message: escapeQuotedLines(report.message, argv) });
    // If standard error cannot be written either, the exit code is the only report.
    await end({ json: reportJson(report), text }).catch(() => undefined);
    return report.exitCode;
  }
}
