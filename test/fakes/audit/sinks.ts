/** Settings and entries for tests of log sinks. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type SentEntry, toSentEntry } from '../../../broker/api/egress/child/sinks/formats.ts';
import type { SinkConfig } from '../../../broker/api/egress/sink-protocol.ts';
import { createDevelopmentCa, issueX509Svid } from '../../../broker/server/ca/pki.ts';
import { sinksSchema, toSink } from '../../../broker/server/config/sinks.ts';

export const SOURCE = { origin: 'example.org/lastmile/1', hostname: 'broker-1', version: '1.2.3' };

/** A sink with the defaults of lastmile.yaml. */
export function sinkOf(changes: Partial<SinkConfig> = {}): SinkConfig {
  const [sink] = sinksSchema.parse([{ name: 'siem', format: 'jsonl' }]);
  return { ...toSink(sink!, (path) => path), ...changes };
}

export function sentEntry(leaf: number, more: object = {}): SentEntry {
  return toSentEntry(
    JSON.stringify({ decision: 'allow', kind: 'key-use', leaf, time: '2026-03-01T12:00:00.123Z', ...more }),
  );
}

/** A new CA, and its certificate for `localhost`, good for either end of a connection. */
export async function sinkCertificates(directory: string, name: string) {
  const ca = await createDevelopmentCa('example.org', Date.now());
  const own = await issueX509Svid(
    ca,
    { spiffeId: 'spiffe://example.org/siem', dnsNames: ['localhost'] },
    Date.now(),
  );
  const put = (ending: string, pem: string): string => {
    writeFileSync(join(directory, name + ending), pem, { mode: 0o600 });
    return join(directory, name + ending);
  };
  return {
    caFile: put('.ca', ca.certificatePem),
    certificateFile: put('.crt', own.certificatePem),
    keyFile: put('.key', own.keyPem),
  };
}

/** JSON lines from the MSG of each syslog message, with parts put together as docs/guides/export-audit-log.md says. */
export function joinParts(messages: readonly string[]): string[] {
  let line = '';
  return messages.flatMap((message) => {
    const {
      part,
      parts,
      text = message,
    } = JSON.parse(message) as { part?: number; parts?: number; text?: string };
    line = (part ?? 1) === 1 ? text : line + text;
    return part === parts ? [line] : [];
  });
}
