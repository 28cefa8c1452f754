/** Defines `lastmile pin`, which puts a token's PIN in the custody of several people. */

import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { PROFILE_NAMES } from '../../../../hsm-adapters/profiles/profiles.ts';
import { instanceOption, jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, write } from '../../shared/output.ts';
import type { SealFlags } from './seal.ts';

const seal = lazy(async () => (await import('./seal.ts')).seal);
const unseal = lazy(async () => (await import('./unseal.ts')).unseal);
const abandonUnseal = lazy(async () => (await import('./unseal.ts')).abandonUnseal);

interface UnsealFlags {
  readonly token: string;
  readonly instance: string;
  readonly config?: string;
  readonly abandon?: boolean;
  readonly json?: boolean;
}

export function addPin(program: Command, context: CliContext): void {
  const pin = program
    .command('pin')
    .description(
      "Seal a token's PIN so that M of N custodians must unseal it. See docs/guides/pin-custody.md.",
    );
  pin
    .command('seal')
    .summary('encrypt a PIN and split its key among custodians')
    .description(
      'Encrypt the PIN on standard input, or a new one, and write an age-encrypted share for each custodian. Needs no broker.',
    )
    .requiredOption('--threshold <count>', 'number of shares that unseal the PIN; at least 2')
    .requiredOption(
      '--custodian <id=key>',
      "a custodian's ID and age public key; repeatable",
      (one: string, earlier: string[] = []) => [...earlier, one],
    )
    .requiredOption('--out <dir>', 'new directory for pin.sealed and the shares')
    .option(
      '--if-absent',
      'succeed if --out has a PIN with this threshold and these custodian IDs; the PIN is not compared',
    )
    .option('--generate', 'seal a new random PIN, which is never shown')
    .addOption(
      new Option('--profile <name>', 'HSM profile, which sets the PIN format')
        .choices(PROFILE_NAMES)
        .default('generic'),
    )
    .option('--user <name>', 'with --generate: the CloudHSM user, or the YubiHSM authentication key ID')
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile pin seal --generate --threshold 2 --custodian c1=age1… --custodian c2=age1… --custodian c3=age1… --out sealed\n',
    )
    .action(async (flags: SealFlags & { readonly json?: boolean }) => {
      const { changed, ...report } = await seal(context, flags);
      const text =
        fields(Object.entries(report)) + (changed ? '' : 'It existed already, so nothing was changed.\n');
      await write(context.stdout, flags.json ? json({ ...report, changed }) : text);
    });
  pin
    .command('unseal')
    .summary("give one custodian's share")
    .description(
      "Read one decrypted share from standard input. With enough shares, write the token's `pin` or `next_pin` to tmpfs. Run it on the broker's host, as the user that starts the broker.",
    )
    .requiredOption('--token <name>', 'token name in lastmile.yaml')
    .option('--abandon', 'delete the shares given so far, instead of reading one')
    .addOption(instanceOption(context))
    .option('--config <file>', "configuration file; default: the instance's lastmile.yaml")
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  age -d -i key.txt c1.age | lastmile pin unseal --token a\n')
    .action(async (flags: UnsealFlags) => {
      const configPath = resolve(context.cwd, flags.config ?? `${flags.instance}/lastmile.yaml`);
      if (flags.abandon) {
        const report = await abandonUnseal(context, configPath, flags.token);
        const text = `Shares discarded for token ${report.token}: ${report.discarded.join(', ') || 'none'}.\n`;
        return await write(context.stdout, flags.json ? json(report) : text);
      }
      const report = await unseal(context, configPath, flags.token);
      const { token, source, state, custodians, threshold } = report;
      const text = `The ${source} of token ${token} is ${state}: ${custodians.length} of ${threshold} shares given (${custodians.join(', ')}).\n`;
      await write(context.stdout, flags.json ? json(report) : text);
    });
}
