/** Defines `lastmile ca`, which issues and renews certificates with the bootstrap CA. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { readInput } from '../../input/files.ts';
import { jsonOption } from '../../shared/common-options.ts';
import { withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, write } from '../../shared/output.ts';
import { type CaFlags, caFiles, openCa, withCaOptions } from './authority/own-ca.ts';
import { readPassphrase } from './authority/passphrase.ts';
import type { AutoRenewFlags } from './auto-renew.ts';
import { addDismiss } from './dismiss.ts';
import type { RenewFlags } from './renewal.ts';
import type { ReplaceFlags } from './replacement.ts';

const setAutoRenewal = lazy(async () => (await import('./auto-renew.ts')).setAutoRenewal);
const replaceCa = lazy(async () => (await import('./replacement.ts')).replaceCa);
const renewInstance = lazy(async () => (await import('./renewal.ts')).renewInstance);
const signExported = lazy(async () => (await import('./renewal.ts')).signExported);
const requireIssued = lazy(async () => (await import('./issued-before.ts')).requireIssued);
const writeFiles = lazy(async () => (await import('../../shared/write-files.ts')).writeFiles);

interface Flags extends CaFlags {
  readonly out: string;
  readonly ifAbsent?: boolean;
  readonly csr?: string;
  readonly dns?: readonly string[];
  readonly days?: number;
  readonly json?: boolean;
}

export function addCa(program: Command, context: CliContext): void {
  const group = program
    .command('ca')
    .description(
      'Issue and renew certificates with the bootstrap CA that `init --production --own-ca` created.',
    );
  const command = (name: string, example: string): Command =>
    withCaOptions(group.command(name))
      .option(
        '--days <n>',
        `lifetime in days (default: ${name === 'issue' ? 90 : 'as before'})`,
        positiveInteger,
      )
      .addHelpText('after', example);
  const requireNew = (file: string | undefined): void => {
    if (file !== undefined && existsSync(resolve(context.cwd, file)))
      throw new CliError(EXIT.usage, `${file} already exists: choose another --out`);
  };
  const report = (flags: Flags, key: string | undefined, changed: boolean): Promise<void> => {
    const files = { certificate: flags.out, ...(key && { key }) };
    return write(context.stdout, flags.json ? json({ ...files, changed }) : fields(Object.entries(files)));
  };
  const save = async (flags: Flags, pem: string, key?: string, keyPem?: string): Promise<void> => {
    if (flags.out === '-') return write(context.stdout, pem);
    const out = resolve(context.cwd, flags.out);
    await writeFiles([
      ...(key && keyPem ? [[resolve(context.cwd, key), keyPem] as const] : []),
      [out, pem],
    ]).catch((cause) => {
      throw new CliError(EXIT.failed, `cannot write ${flags.out}: ${cause.code ?? cause.message}`, { cause });
    });
    await report(flags, key, true);
  };

  command(
    'issue',
    '\nExample:\n  lastmile ca issue spiffe://example.org/human/bob --csr bob.csr --out bob.pem\n',
  )
    .description('Issue an X.509-SVID. Needs only the CA directory, and never overwrites a file.')
    .argument('<spiffe-id>', 'the identity to certify')
    .requiredOption(
      '--out <file>',
      'certificate file; without --csr, the key of NAME.pem goes to NAME_key.pem',
    )
    .option('--csr <file>', "certify this CSR's public key; its names are ignored")
    .option('--if-absent', 'succeed if --out has an unexpired certificate for this identity and key')
    .option('--dns <name>', "DNS name, for a broker's certificate only (repeatable)", collect, [])
    .addOption(jsonOption())
    .action(async (spiffeId: string, flags: Flags) => {
      const csr = flags.csr === undefined ? undefined : await readInput(context, flags.csr, 65_536);
      if (!csr && flags.out === '-') throw new CliError(EXIT.usage, 'without --csr, --out must be a file');
      const keyFile = csr ? undefined : `${flags.out.replace(/\.(pem|crt)$/, '')}_key.pem`;
      const at = (file: string): string => resolve(context.cwd, file);
      if (flags.ifAbsent && existsSync(at(flags.out))) {
        await requireIssued(at(flags.out), {
          spiffeId,
          csr,
          dnsNames: flags.dns ?? [],
          keyFile: keyFile && at(keyFile),
        });
        return report(flags, keyFile, false);
      }
      [flags.out, keyFile].forEach(requireNew);
      const ca = await openCa(context, flags);
      const { certificate, key } = await ca.issue({ spiffeId, csr, dnsNames: flags.dns, days: flags.days });
      await save(flags, certificate, keyFile, key);
    });

  withConnection(command('renew', '\nExample:\n  lastmile ca renew\n'), context)
    .description(
      "Renew the instance's certificates without downtime. Covers the broker and every client profile. Skips identities that are frozen, have no access or renew themselves, and certificates from other CAs.",
    )
    .addOption(
      new Option(
        '--export <file>',
        'if the CA is on another machine, write the certificates for `ca sign`',
      ).conflicts(['import', 'days']),
    )
    .addOption(
      new Option('--import <file>', 'install the certificates that `ca sign` wrote').conflicts('days'),
    )
    .addOption(
      new Option('--new-key', 'also replace the private key; a frozen identity must be named').conflicts([
        'export',
        'import',
      ]),
    )
    .addOption(
      new Option('--csr <file>', 'the new key of one identity that keeps its key elsewhere').conflicts([
        'export',
        'import',
      ]),
    )
    .addOption(
      new Option(
        '--if-due',
        'renew only certificates in the last third of their lifetime; if there are none, succeed without the CA',
      ).conflicts(['import', 'csr']),
    )
    .argument('[name...]', 'client profiles, SPIFFE IDs or `broker` (default: all)')
    .action((names: string[], flags: RenewFlags) => renewInstance(context, names, flags));

  withConnection(group.command('auto-renew'), context, 30)
    .description(
      'Let workloads renew their own certificates. Creates the renewal CA in the HSM unless it exists, and adds them to `renewal.workloads`. Their hosts then run `identity renew` every day. Needs no bootstrap CA; under `governance`, needs a restart.',
    )
    .argument('<workload...>', 'names or SPIFFE IDs')
    .option('--off', 'turn renewal off for these workloads, whose renewed certificates stop working at once')
    .option('--dry-run', 'print the plan and change nothing')
    .addHelpText('after', '\nExample:\n  lastmile ca auto-renew orders\n')
    .action((names: string[], flags: AutoRenewFlags) =>
      withControlClient(context, flags, (client) => setAutoRenewal(context, client, names, flags)),
    );

  addDismiss(group, context);

  command('sign', '\nExample:\n  lastmile ca sign due.pem --out renewed.pem\n')
    .description(
      "Renew exported certificates on the CA's machine. Install the result with `ca renew --import`.",
    )
    .argument('<file>', 'the output of `ca renew --export`')
    .requiredOption('--out <file>', 'new file for the renewed certificates')
    .option('--allow-expired', 'also renew certificates that have expired')
    .addOption(jsonOption())
    .action(async (file: string, flags: Flags) => {
      requireNew(flags.out);
      await save(flags, await signExported(context, file, flags));
    });

  withConnection(group.command('replace'), context)
    .description(
      'Replace the bootstrap CA without downtime. Lists the certificates first, and does not need the old CA. Repeat the command to resume it.',
    )
    .argument('<new-ca-dir>', 'directory of the new CA, which the first run creates')
    .option(
      '--ca-passphrase-file <file>',
      "file that contains the new CA's passphrase (default: $LASTMILE_CA_PASSPHRASE_FILE, or a prompt)",
    )
    .addOption(
      new Option(
        '--until <step>',
        'last step to run (default: trust if other machines may connect, otherwise retire)',
      ).choices(['trust', 'move', 'retire']),
    )
    .option('--dry-run', 'list the certificates, and change nothing')
    .option(
      '--move-renewals',
      'let hosts that renew their own certificates move to the new CA; omit it if the old CA may have leaked',
    )
    .option('--force', 'continue even if that locks out clients that have not moved')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', '\nExample:\n  lastmile ca replace /media/usb/next-ca\n')
    .action((directory: string, flags: ReplaceFlags) => replaceCa(context, directory, flags));

  withCaOptions(group.command('passphrase'))
    .description("Change the CA's passphrase. Copies of the CA keep the old one.")
    .option('--new-passphrase-file <file>', 'file that contains the new passphrase (default: a prompt)')
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile ca passphrase\n')
    .action(async (flags: CaFlags & { newPassphraseFile?: string; json?: boolean }) => {
      if (flags.newPassphraseFile === undefined && context.stdin.isTTY !== true)
        throw new CliError(EXIT.usage, 'standard input is not a terminal: give --new-passphrase-file');
      const ca = await openCa(context, flags);
      await ca.changePassphrase(await readPassphrase(context, flags.newPassphraseFile, true));
      const changed = caFiles(context, flags).keyFile;
      context.warn?.(
        'copies of the CA still open with the old passphrase: if one may have leaked, use `ca replace`',
      );
      await write(context.stdout, flags.json ? json({ changed }) : fields([['changed', changed]]));
    });
}
