/** The `lastmile` command: every verb, and what a failed one prints and exits with. */

import { Command, CommanderError } from 'commander';
import { VERSION } from '../telemetry/version.ts';
import { addApprovals } from './approver/approvals.ts';
import { addCertificates } from './keys/certificates.ts';
import { addKeys } from './keys/keys.ts';
import { addClientVerbs } from './local/client.ts';
import { addConfig } from './local/config.ts';
import { addDemo } from './local/demo.ts';
import { addDoctor } from './local/doctor.ts';
import { addInit } from './local/init.ts';
import { addServe } from './local/serve.ts';
import { addUpgrade } from './local/upgrade.ts';
import { addAudit } from './operator/audit.ts';
import { addClock } from './operator/clock.ts';
import { addFreeze } from './operator/freeze.ts';
import { addPolicy } from './operator/policy.ts';
import { addStatus } from './operator/status.ts';
import { addTokens } from './operator/tokens.ts';
import { addRotate } from './rotate/rotate.ts';
import { type CliContext, EXIT } from './shared/context.ts';
import { formatReport, reportJson, reportOf } from './shared/failure.ts';
import { json, write } from './shared/output.ts';
import { addDecrypt } from './workload/decrypt.ts';
import { addEncrypt } from './workload/encrypt.ts';
import { addAttest, addIdentity } from './workload/identity.ts';
import { addMac } from './workload/mac.ts';
import { addPublicKey } from './workload/public-key.ts';
import { addRandom } from './workload/random.ts';
import { addReEncrypt } from './workload/re-encrypt.ts';
import { addReceipt } from './workload/receipt.ts';
import { addSign } from './workload/sign.ts';
import { addSignCertificate } from './workload/sign-certificate.ts';
import { addSignDsse } from './workload/sign-dsse.ts';
import { addSignJwt } from './workload/sign-jwt.ts';
import { addVerify } from './workload/verify.ts';

const EXIT_CODES = `
Exit codes:
  0  done
  1  refused or failed; the reason is on standard error
  2  the command line, a file or a profile is wrong; nothing was sent
  3  no answer: the broker is away, or the answer came too late
  4  it does not verify: a signature, MAC, ciphertext, receipt or log
  5  a log, or a copy of one, lacks something; nothing that is there is wrong
`;

/** The `lastmile` command with every verb. Parsing throws CommanderError, CliError or LastmileError: see `runCli`. */
export function buildProgram(context: CliContext): Command {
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
  program.commandsGroup('Workloads:');
  for (const add of [
    addSign,
    addSignJwt,
    addSignCertificate,
    addSignDsse,
    addVerify,
    addEncrypt,
    addDecrypt,
    addReEncrypt,
    addMac,
    addRandom,
    addPublicKey,
    addReceipt,
    addAttest,
    addIdentity,
  ]) {
    add(program, context);
  }
  program.commandsGroup('Operators and auditors:');
  for (const add of [
    addStatus,
    addKeys,
    addRotate,
    addCertificates,
    addTokens,
    addFreeze,
    addPolicy,
    addConfig,
    addClock,
    addAudit,
  ])
    add(program, context);
  program.commandsGroup('Approvers:');
  addApprovals(program, context);
  program.commandsGroup('The broker:');
  for (const add of [addInit, addClientVerbs, addServe, addUpgrade, addDemo, addDoctor])
    add(program, context);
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
  try {
    const program = buildProgram(context);
    await program.parseAsync([...withoutHelpOfOthers(program, argv)], { from: 'user' });
    return EXIT.ok;
  } catch (error) {
    // commander has written the help or the message.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    // Whoever read our output has gone, as `head` does.
    if ((error as NodeJS.ErrnoException).code === 'EPIPE') return EXIT.failed;
    const report = reportOf(error);
    if (report === undefined) throw error;
    await write(context.stderr, argv.includes('--json') ? json(reportJson(report)) : formatReport(report));
    return report.exitCode;
  }
}
