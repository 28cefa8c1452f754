/** Implements `lastmile audit evidence`, which fetches attestation evidence by the digest in an audit entry. */

import { hash, X509Certificate } from 'node:crypto';
import type { Command } from 'commander';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { isHardware } from '../../../../proto/hardware-kinds.ts';
import { writeOutput } from '../../../input/files.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, printable, write } from '../../../shared/output.ts';

export function addAuditEvidence(audit: Command, context: CliContext): void {
  const command = audit
    .command('evidence')
    .summary('show the evidence that a workload presented')
    .description(
      "Show the evidence that a workload presented: a certificate, the header and claims of a JWT, an in-toto statement, a list of files to sign, or hardware evidence in base64. The broker does not store the JWT's signature, so it cannot be replayed. Exit code 4 if the evidence does not match the digest.",
    )
    .argument('<digest>', 'SHA-256 of the evidence in hex, as it appears in entries')
    .option('--out <file>', 'write the exact bytes of the evidence to this file')
    .addHelpText('after', '\nExample:\n  lastmile audit evidence "$DIGEST"\n')
    .action(async (digest: string, flags: ConnectionFlags & { readonly out?: string }) => {
      const { kind, content, leafIndex, workload } = await withControlClient(context, flags, (client) =>
        client.audit('GetEvidence', { digest }),
      );
      if (hash('sha256', content) !== digest)
        throw new CliError(EXIT.unverified, 'the broker sent evidence that does not match this digest');
      if (flags.out !== undefined) await writeOutput(context, flags.out, [content]);
      const shown = decoded(kind, Buffer.from(content));
      const text = `${kind} presented by ${workload}; log entry ${leafIndex}\n${shown.certificate ?? shown.list ?? json(shown)}`;
      await write(
        context.stdout,
        flags.json === true ? json({ digest, kind, workload, leafIndex, ...shown }) : printable(text, '\n'),
      );
    });
  withConnection(command, context);
}

function decoded(
  kind: string,
  content: Buffer,
): {
  certificate?: string;
  list?: string;
  header?: unknown;
  claims?: unknown;
  base64?: string;
  statement?: unknown;
} {
  if (kind === 'statement') return { statement: JSON.parse(String(content)) };
  if (isHardware(kind)) return { base64: content.toString('base64') };
  if (kind === 'manifest') return { list: String(content) };
  if (kind === 'x509-svid') return { certificate: new X509Certificate(content).toString() };
  const [header, claims] = String(content)
    .split('.')
    .map((part): unknown => JSON.parse(Buffer.from(part, 'base64url').toString()));
  return { header, claims };
}
