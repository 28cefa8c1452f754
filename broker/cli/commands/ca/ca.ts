/** Defines `lastmile ca`, which issues and renews certificates with the bootstrap CA. */

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { requireDelivered } from '../../broker-files/remaining-steps.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import { readInput } from '../../input/files.ts';
import { CONTROL, OWN_CONNECTIONS } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, printable, write } from '../../shared/output.ts';
import { type CaFlags, caFiles, openCa, replacePassphrase, withCaOptions } from './authority/own-ca.ts';
import { awaitSecondAfter } from './authority/start-time.ts';
import { addDismiss } from './dismiss.ts';
import { AUTO_RENEW_OPTIONS, RENEW_OPTIONS, REPLACE_OPTIONS } from './options.ts';
import { renewalJson, renewalText, requireRenewed } from './renewal-report.ts';

const setAutoRenewal = lazy(async () => (await import('./auto-renew.ts')).setAutoRenewal);
const autoRenewalText = lazy(async () => (await import('./auto-renew.ts')).autoRenewalText);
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
      const askedAt = Date.now();
      const ca = await openCa(context, flags);
      const { dns: dnsNames = [], days } = flags;
      // The CA cannot know of a removal, so only a broker's certificate is backdated.
      const earliest = dnsNames.length > 0 ? undefined : await awaitSecondAfter(askedAt);
      const { certificate, key } = await ca.issue({ spiffeId, csr, dnsNames, days, earliest });
      await save(flags, certificate, keyFile, key);
    });

  const add = commandsOf(group, context);
  add('renew', {
    description:
      "Renew the instance's certificates without downtime. Covers the broker and every client profile. Skips identities that are frozen, have no access or renew themselves, and certificates from other CAs.",
    arguments: { '[name...]': 'client profiles, SPIFFE IDs or `broker` (default: all)' },
    options: RENEW_OPTIONS,
    examples: ['lastmile ca renew'],
    connection: OWN_CONNECTIONS,
    // It connects by itself, with a certificate from the CA if no client profile works.
    run: (_none, { context, args, flags }) => renewInstance(context, args.name, flags),
    printsToStderr: ({ flags }) => flags.export === '-',
    json: renewalJson,
    text: (renewal, { flags }) => renewalText(renewal, flags),
    verdict: (renewal, { args }) => requireRenewed(renewal, args.name),
  });

  add('auto-renew', {
    description:
      'Let workloads renew their own certificates. Creates the renewal CA in the HSM unless it exists, and adds them to `renewal.workloads`. Their hosts then run `identity renew` every day. Needs no bootstrap CA; under `governance`, needs a restart.',
    arguments: { '<workload...>': 'names or SPIFFE IDs' },
    options: AUTO_RENEW_OPTIONS,
    examples: ['lastmile ca auto-renew orders'],
    connection: CONTROL,
    timeoutSeconds: 30,
    run: (client, input) => setAutoRenewal(client, input.args.workload, input),
    json: ({ outcome }) => outcome,
    text: (result) => autoRenewalText(result),
    verdict({ outcome, instance }) {
      if (!outcome.dryRun) requireDelivered(instance, instance.steps);
    },
  });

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

  add('replace', {
    description:
      'Replace the bootstrap CA without downtime. Lists the certificates first, and does not need the old CA. Repeat the command to resume it.',
    arguments: { '<new-ca-dir>': 'directory of the new CA, which the first run creates' },
    options: REPLACE_OPTIONS,
    examples: ['lastmile ca replace /media/usb/next-ca'],
    connection: OWN_CONNECTIONS,
    run: (_none, input) => replaceCa(input.args.newCaDir, input),
    json: ({ certificates, unreachable, completed }) => ({ certificates, unreachable, completed }),
    text: ({ next }) => `\n${printable(next, '\n')}\n`,
  });

  withCaOptions(group.command('passphrase'))
    .description("Change the CA's passphrase. Copies of the CA keep the old one.")
    .option('--new-passphrase-file <file>', 'file that contains the new passphrase (default: a prompt)')
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile ca passphrase\n')
    .action(async (flags: CaFlags & { newPassphraseFile?: string; json?: boolean }) => {
      if (flags.newPassphraseFile === undefined && context.stdin.isTTY !== true)
        throw new CliError(EXIT.usage, 'standard input is not a terminal: give --new-passphrase-file');
      await replacePassphrase(context, flags, flags.newPassphraseFile);
      const changed = caFiles(context, flags).keyFile;
      await write(context.stdout, flags.json ? json({ changed }) : fields([['changed', changed]]));
    });
}
