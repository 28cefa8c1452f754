/** The `lastmile` command: every verb, and what a failed one prints and exits with. */

import { Command, CommanderError } from 'commander';
import { VERSION } from '../telemetry/version.ts';
import { Confirmations } from './shared/confirmations.ts';
import { type CliContext, EXIT } from './shared/context.ts';
import { formatReport, reportJson, reportOf } from './shared/failure.ts';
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
 * @param verb loads the module of this verb alone; every verb without it, or for a word that is none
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
  const named = VERBS.filter(({ names }) => verb !== undefined && names.includes(verb));
  const wanted = named.length > 0 ? named : VERBS;
  for (const { group, add } of await Promise.all(
    wanted.map(async ({ group, load }) => ({ group, add: await load() })),
  ))
    add(program.commandsGroup(group), context);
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
  // On standard error, beside what the command itself prints: that has one form, in a cluster or not.
  const end = async (report?: ReturnType<typeof reportOf>): Promise<number> => {
    const ofCluster = confirmations.json();
    if (report === undefined && ofCluster === undefined) return EXIT.ok;
    const text = argv.includes('--json')
      ? json({ ...(report && reportJson(report)), ...ofCluster })
      : confirmations.text() + (report === undefined ? '' : formatReport(report));
    await write(context.stderr, text);
    return report?.exitCode ?? EXIT.ok;
  };
  try {
    const program = await buildProgram({ ...context, onConfirmation: confirmations.hear }, argv[0]);
    await program.parseAsync([...withoutHelpOfOthers(program, argv)], { from: 'user' });
    confirmations.requireAll();
    return await end();
  } catch (error) {
    // commander has written the help or the message.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    // Whoever read our output has gone, as `head` does.
    if ((error as NodeJS.ErrnoException).code === 'EPIPE') return EXIT.failed;
    const report = reportOf(error);
    if (report === undefined) throw error;
    return await end(report);
  }
}
