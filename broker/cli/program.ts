/** The `lastmile` command: every verb, and what a failed one prints and exits with. */

import { Command, CommanderError } from 'commander';
import { VERSION } from '../telemetry/version.ts';
import { Confirmations } from './shared/confirmations.ts';
import { type CliContext, EXIT } from './shared/context.ts';
import { json, write } from './shared/output.ts';
import { VERBS } from './verbs.ts';

const EXIT_CODES = `
Exit codes:
  0  done
  1  refused or failed; the reason is on standard error
  2  the command line, a file or a profile is wrong; nothing was sent
  3  no answer: the broker is away, or the answer came too late
  4  it does not verify: a signature, MAC, ciphertext, receipt or log
  5  a log, or a copy of one, lacks something; nothing that is there is wrong
     or: something is taken away, and a broker of the cluster has not confirmed that
`;

/**
 * The `lastmile` command. Parsing throws CommanderError, CliError or LastmileError: see `runCli`.
 *
 * @param verb the one command to load; the others are only listed for help and suggestions. Default: load all
 */
export async function buildProgram(context: CliContext, verb?: string): Promise<Command> {
  const program = new Command('lastmile')
    .description(
      'Uses keys on HSMs as an attested workload, and operates the broker that stands before them.',
    )
    .version(VERSION, '-V, --version', 'print the version')
    .exitOverride()
    .showHelpAfterError('(--help has an example)')
    .configureOutput({
      writeOut: (text) => context.stdout.write(text),
      writeErr: (text) => context.stderr.write(text),
      getOutHelpWidth: () => 100,
      getErrHelpWidth: () => 100,
    })
    .addHelpText('after', EXIT_CODES);
  for (const { group, summaries, load } of VERBS) {
    program.commandsGroup(group);
    if (verb === undefined || Object.hasOwn(summaries, verb)) (await load())(program, context);
    else for (const name of Object.keys(summaries)) program.command(name);
    for (const command of program.commands) command.summary(summaries[command.name()] ?? command.summary());
  }
  return program;
}

/** Of `audit exprot --help` commander shows the help of `audit`, as if that had been asked: without it, it says what is unknown. */
function withoutHelpOfOthers(program: Command, argv: readonly string[]): readonly string[] {
  let at = program;
  for (const word of argv) {
    if (at.commands.length === 0 || word.startsWith('-') || word === 'help') break;
    const next = at.commands.find((command) => command.name() === word || command.aliases().includes(word));
    if (next === undefined) return argv.filter((other) => other !== '--help' && other !== '-h');
    at = next;
  }
  return argv;
}

/**
 * Runs one command line and returns its exit code. Failures are written to standard error: what failed, the reason,
 * what to do next; with `--json` as `{"error": …}`.
 *
 * @param argv without the interpreter and the script
 * @throws what is neither a refusal nor a usage error: a bug, with its stack
 */
export async function runCli(context: CliContext, argv: readonly string[]): Promise<number> {
  const confirmations = new Confirmations();
  // On standard error, so that a command's own output has the same form with and without a cluster.
  const end = async (failure?: { readonly json: object; readonly text: string }): Promise<void> => {
    const ofCluster = confirmations.json();
    if (failure === undefined && ofCluster === undefined) return;
    const text = argv.includes('--json')
      ? json({ ...failure?.json, ...ofCluster })
      : confirmations.text() + (failure?.text ?? '');
    await write(context.stderr, text);
  };
  try {
    const verb = argv.find((word) => word !== 'help' && !word.startsWith('-')) ?? '';
    const program = await buildProgram({ ...context, onConfirmation: confirmations.hear }, verb);
    await program.parseAsync([...withoutHelpOfOthers(program, argv)], { from: 'user' });
    confirmations.requireAll();
    await end();
    return EXIT.ok;
  } catch (error) {
    // commander has written the help or the message.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    // The reader of our output has exited, as `head` does.
    if ((error as NodeJS.ErrnoException).code === 'EPIPE') return EXIT.failed;
    // Imported here because it loads the protobuf definitions, which `--help` does not need.
    const { formatReport, reportJson, reportOf } = await import('./shared/failure.ts');
    const report = reportOf(error);
    if (report === undefined) throw error;
    await end({ json: reportJson(report), text: formatReport(report) });
    return report.exitCode;
  }
}
