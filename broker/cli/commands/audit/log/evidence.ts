/** Implements `lastmile audit evidence`, which fetches attestation evidence by the digest in an audit entry. */

import { hash, X509Certificate } from 'node:crypto';
import type { Command } from 'commander';
import { isHardware } from '../../../../base/hardware-kinds.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { CONTROL } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, printable } from '../../../shared/output.ts';

export function addAuditEvidence(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('evidence', {
    summary: 'show the evidence that a workload presented',
    description:
      "Show the evidence that a workload presented: a certificate, the header and claims of a JWT, an in-toto statement, a list of files to sign, or hardware evidence in base64. The broker does not store the JWT's signature, so it cannot be replayed. Exit code 4 if the evidence does not match the digest.",
    arguments: { '<digest>': 'SHA-256 of the evidence in hex, as it appears in entries' },
    options: { '--out <file>': 'write the exact bytes of the evidence to this file' },
    examples: ['lastmile audit evidence "$DIGEST"'],
    connection: CONTROL,
    async run(client, { args: { digest } }) {
      const evidence = await client.audit('GetEvidence', { digest });
      if (hash('sha256', evidence.content) !== digest) {
        throw new CliError(EXIT.unverified, 'the broker sent evidence that does not match this digest');
      }
      return evidence;
    },
    data: ({ content }, { flags }) => (flags.out === undefined ? undefined : content),
    isPrivate: true,
    text({ kind, content, workload, leafIndex }) {
      const shown = decoded(kind, Buffer.from(content));
      const text = `${kind} presented by ${workload}; log entry ${leafIndex}\n${shown.certificate ?? shown.list ?? json(shown)}`;
      return printable(text, '\n');
    },
    json: ({ kind, content, workload, leafIndex }, { args: { digest } }) => ({
      digest,
      kind,
      workload,
      leafIndex,
      ...decoded(kind, Buffer.from(content)),
    }),
  });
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
