/** Defines `lastmile keys csr`, which writes a CSR for the next version of an issuing key. */

import type { Command } from 'commander';
import { writeOutput } from '../input/files.ts';
import { applyToEach } from '../shared/apply-to-each.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { printable } from '../shared/output.ts';
import { parseKeyVersionArgument } from './key-lifecycle.ts';

export function addKeyCsr(keys: Command, context: CliContext): void {
  const csr = keys
    .command('csr')
    .description(
      "Create a CSR for the next version of an issuing key. The CSR (PKCS#10, PEM) has the subject and extensions of the current certificate. The rotation continues once you add the parent CA's certificate for it to the certificate profile. For operators.",
    )
    .argument(
      '<key...>',
      "key names; to renew an active version's certificate, add the version, as in payments/ca@1",
    )
    .option('--out-dir <directory>', 'output directory; files have names such as payments+ca@2.csr', '.')
    .addHelpText('after', '\nExample:\n  lastmile keys csr payments/ca\n')
    .action(async (ids: readonly string[], flags: ConnectionFlags & { readonly outDir: string }) => {
      const wanted = new Map(
        ids.map((id) => [id, /[@#]/.test(id) ? parseKeyVersionArgument(id) : { key: id }]),
      );
      await withControlClient(context, flags, (client) =>
        applyToEach(
          context,
          flags.json === true,
          [...wanted.keys()],
          async (id) => {
            const asked = wanted.get(id)!;
            const { version, requests, log } = await client.admin('CreateCsr', asked);
            // Key names cannot contain a plus sign, so file names cannot collide.
            const stem = `${flags.outDir}/${asked.key.replaceAll('/', '+')}@${version}`;
            const files = requests.map(({ der, subject, kid }, i) => {
              return {
                file: `${stem}${requests.length > 1 ? `.${i + 1}` : ''}.csr`,
                subject,
                kid,
                pem: pemOf(der),
              };
            });
            for (const { file, pem } of files) await writeOutput(context, file, [Buffer.from(pem)]);
            return { key: asked.key, version, requests: files, log };
          },
          ({ requests }) =>
            requests
              .map(({ file, subject }) =>
                printable(
                  `${file}: ${subject}; have the parent CA certify it, and add the certificate to \`issuer\` of the profile`,
                ),
              )
              .join('\n'),
        ),
      );
    });
  withConnection(csr, context);
}

function pemOf(der: Uint8Array): string {
  const lines = Buffer.from(der)
    .toString('base64')
    .replaceAll(/.{1,64}/g, '$&\n');
  return `-----BEGIN CERTIFICATE REQUEST-----\n${lines}-----END CERTIFICATE REQUEST-----\n`;
}
