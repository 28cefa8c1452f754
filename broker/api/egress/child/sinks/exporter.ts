/** Combines a sink's format, transport and credentials into an exporter. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { gzipSync } from 'node:zlib';
import type { Egress } from '../../../../common/http/proxy.ts';
import { readPemFileSync, readTextSync } from '../../../../common/text/read-file.ts';
import { OCSF_LINE_START, ocsfLine } from '../../ocsf/event.ts';
import type { SinkConfig, SinkSource } from '../../sink-protocol.ts';
import { DeliveryError, quoteReceiver } from '../outbound/delivery-error.ts';
import { checkRoots } from '../outbound/roots.ts';
import { jsonLine, LINE_START, otlpRequest, type SentEntry, syslogFrames } from './formats.ts';
import { post, readHeaders, StatusError } from './http.ts';
import { appendLines } from './lines-file.ts';
import { readPartialSuccess, signalUrl } from './otlp.ts';
import { sendStream } from './stream.ts';

/** Makes one attempt. Resolves if the entries must not be resent. `warn` reports entries that the receiver rejected. */
export type Exporter = (
  entries: readonly SentEntry[],
  warn?: (rejected: number, quotedReason: string) => void,
) => Promise<void>;

/** Reads the sink's files immediately. @throws Error naming the unusable file */
export function openExporter(sink: SinkConfig, source: SinkSource, egress?: Egress): Exporter {
  const { format, file, timeoutMs } = sink;
  const recordOf = (entry: SentEntry): string => {
    if (format === 'syslog') return syslogFrames(entry, source, sink);
    return `${format === 'ocsf' ? ocsfLine(entry.text, source.origin) : jsonLine(entry, source)}\n`;
  };
  const textOf = (entries: readonly SentEntry[]): string => entries.map(recordOf).join('');
  const lineStart = format === 'ocsf' ? OCSF_LINE_START : LINE_START;
  if (file !== undefined) return (entries) => appendLines(file, textOf(entries), lineStart);
  const url = new URL(sink.url ?? '');
  const connection = { egress, tls: { secureContext: secureContextOf(sink) } };
  if (!url.protocol.startsWith('http'))
    return (entries) => sendStream(url, textOf(entries), connection, timeoutMs);
  const secretHeaders = readHeaders(readIfNamed(sink.headersFile) ?? '');
  const send = (to: URL, body: string | Buffer, headers: Record<string, string>) =>
    post(to, body, { ...connection, headers, secretHeaders, timeoutMs });
  if (format === 'jsonl' || format === 'ocsf') {
    return splitIfTooLarge(
      async (entries) => void (await send(url, textOf(entries), { 'content-type': 'application/x-ndjson' })),
    );
  }
  const sendLogs = toLogsUrl(url, (to, body) =>
    send(to, body, { 'content-type': 'application/json', 'content-encoding': 'gzip' }),
  );
  return splitIfTooLarge(async (entries, warn) => {
    const answer = await sendLogs(gzipSync(otlpRequest(entries, source, Date.now()), { level: 1 }));
    const { rejected, reason } = readPartialSuccess(answer);
    const why = quoteReceiver(reason, secretHeaders);
    // A mandatory sink that stores nothing must stop key use. Sending these again creates no duplicates.
    if (sink.isMandatory && rejected >= entries.length) {
      throw new DeliveryError(`the collector accepted no record${why}`);
    }
    if (rejected > 0 || why !== '') warn?.(Math.min(rejected, entries.length), why);
  });
}

/** Posts to `signalUrl`. A configured path may also be a receiver's complete endpoint, so it is tried as written first. */
function toLogsUrl(written: URL, send: (url: URL, body: Buffer) => Promise<Buffer>) {
  const standard = signalUrl(written.href, 'logs');
  let url = written.pathname === '/' ? standard : written;
  return async (body: Buffer): Promise<Buffer> => {
    try {
      return await send(url, body);
    } catch (error) {
      const isMissing = error instanceof StatusError && (error.status === 404 || error.status === 405);
      if (!isMissing || url.href === standard.href) throw error;
      const answer = await send(standard, body);
      url = standard;
      return answer;
    }
  };
}

function splitIfTooLarge(send: Exporter): Exporter {
  return async function attempt(entries, warn): Promise<void> {
    try {
      await send(entries, warn);
    } catch (error) {
      if (!(error instanceof StatusError && error.status === 413) || entries.length === 1) throw error;
      await attempt(entries.slice(0, entries.length >> 1), warn);
      await attempt(entries.slice(entries.length >> 1), warn);
    }
  };
}

/** Reads the TLS files immediately. @throws Error naming the unusable file */
export function secureContextOf({
  caFile,
  certificateFile,
  keyFile,
}: Pick<SinkConfig, 'caFile' | 'certificateFile' | 'keyFile'>): SecureContext {
  const [ca, cert, key] = [caFile, certificateFile, keyFile].map((file) =>
    file === undefined ? undefined : readPemFileSync(file),
  );
  if (ca !== undefined) checkRoots(ca);
  try {
    // Node's TLS accepts an empty file or a key of another type, and then presents no certificate.
    if (cert === undefined || new X509Certificate(cert).checkPrivateKey(createPrivateKey(key ?? '')))
      return createSecureContext({ ca, cert, key });
  } catch (cause) {
    throw new Error('its `certificate` or its `key` is not PEM', { cause });
  }
  throw new Error('its `certificate` does not match its `key`');
}

export function readIfNamed(file: string | undefined): string | undefined {
  return file === undefined ? undefined : readTextSync(file);
}
