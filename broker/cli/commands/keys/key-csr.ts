/** Defines `lastmile keys csr`, which writes a CSR for a key's next version. */

import { X509Certificate } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { derItems } from '../../../evidence/shared/der-items.ts';
import { repeatable } from '../../input/arguments.ts';
import { checkDerivedOutput, type OutputForm, writeDerivedOutput } from '../../input/derived-output.ts';
import { readFileBytes } from '../../input/files.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable } from '../../shared/output.ts';
import { parseKeyVersionArgument } from './key-lifecycle.ts';

const OPTIONS = {
  '--out-dir <directory>': {
    help: 'output directory; files have names such as payments+ca@2.csr',
    default: '.',
  },
  '--like <certificate>':
    'copy the subject and alternative names from the first certificate in this file (PEM or DER)',
  '--subject <type=value>': repeatable('subject attribute, such as CN=api (repeatable)'),
  '--dns <name>': repeatable('DNS name (repeatable)'),
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

const CSR_FORM: OutputForm = {
  noun: 'CSR',
  maxBytes: 1 << 20,
  matches(content) {
    const text = content.toString();
    return text === pemOf(Buffer.from(text.replaceAll(/^-----.*/gm, ''), 'base64'));
  },
};

export function addKeyCsr(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('csr', {
    description:
      "Create a CSR for a key's next version. A key with `rotation.needs: certificate` takes --like, or --subject and --dns. For an issuing key, the CSR (PKCS#10, PEM) has the subject and extensions of the current certificate, and the rotation continues once you add the parent CA's certificate for it to the certificate profile. For operators.",
    arguments: {
      '<key...>': "key names; to renew an active version's certificate, add the version, as in payments/ca@1",
    },
    options: OPTIONS,
    examples: ['lastmile keys csr payments/ca'],
    connection: CONTROL,
    async prepare({ args, flags }) {
      const names = await requestedNames(context, flags);
      await checkEarlierFiles(context, flags.outDir, args.key);
      return names;
    },
    run(client, input) {
      const { args, flags, prepared: names } = input;
      const todo =
        Object.keys(names).length > 0
          ? 'have your CA certify it, and install the certificate'
          : 'have the parent CA certify it, and add the certificate to `issuer` of the profile';
      return changeEach(input, [...new Set(args.key)], {
        async change(id) {
          const asked = parseKeyOrVersion(id);
          const { version, requests, log } = await client.admin('CreateCsr', { ...asked, ...names });
          const stem = `${flags.outDir}/${filePrefix(asked.key)}${version}`;
          const files = requests.map(({ der, subject, kid }, i) => {
            return {
              file: `${stem}${requests.length > 1 ? `.${i + 1}` : ''}.csr`,
              subject,
              kid,
              pem: pemOf(der),
            };
          });
          for (const { file, pem } of files) {
            await writeDerivedOutput(context, { path: file, form: CSR_FORM }, Buffer.from(pem));
          }
          return { key: asked.key, version, requests: files, log };
        },
        line: ({ requests }) =>
          requests
            .map(({ file, subject }) => printable(`${file}: ${subject || 'no subject'}; ${todo}`))
            .join('\n'),
      });
    },
    ...EACH_OUTCOME,
  });
}

/** Key names cannot contain a plus sign, so file names cannot collide. */
function filePrefix(key: string): string {
  return `${key.replaceAll('/', '+')}@`;
}

/** Only the broker's response names the next version, so without a version this checks the files of all. */
async function checkEarlierFiles(
  context: CliContext,
  directory: string,
  ids: readonly string[],
): Promise<void> {
  const prefixes = ids.map(parseKeyOrVersion).map(({ key, version }) => {
    return version === undefined ? filePrefix(key) : `${filePrefix(key)}${version}.`;
  });
  for (const name of await readdir(resolve(context.cwd, directory)).catch(() => [])) {
    if (!prefixes.some((prefix) => name.startsWith(prefix))) continue;
    if (!/@\d+(?:\.\d+)?\.csr$/.test(name)) continue;
    await checkDerivedOutput(context, { path: `${directory}/${name}`, form: CSR_FORM });
  }
}

function parseKeyOrVersion(id: string): { readonly key: string; readonly version?: number } {
  return /[@#]/.test(id) ? parseKeyVersionArgument(id) : { key: id };
}

async function requestedNames(context: CliContext, { like, subject, dns }: Flags) {
  return {
    ...(like !== undefined && { like: await firstCertificate(context, like) }),
    ...(subject.length + dns.length > 0 && { subject, dnsNames: dns }),
  };
}

/** Parses it here, so that a private key given by mistake is never sent. */
async function firstCertificate(context: CliContext, file: string): Promise<Buffer> {
  const items = derItems(await readFileBytes(context, file, 1 << 20), file);
  try {
    return new X509Certificate(items.find(({ label }) => label?.endsWith('CERTIFICATE') ?? true)?.der ?? '')
      .raw;
  } catch {
    throw new CliError(EXIT.usage, `${file} holds no X.509 certificate in PEM or DER`);
  }
}

function pemOf(der: Uint8Array): string {
  const lines = Buffer.from(der)
    .toString('base64')
    .replaceAll(/.{1,64}/g, '$&\n');
  return `-----BEGIN CERTIFICATE REQUEST-----\n${lines}-----END CERTIFICATE REQUEST-----\n`;
}
