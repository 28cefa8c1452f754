/** Joins a sink's format to its transport and its credentials. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createSecureContext, type SecureContext } from 'node:tls';
import { gzipSync } from 'node:zlib';
import type { SinkConfig, SinkSource } from '../../sink-protocol.ts';
import { checkRoots } from '../outbound/roots.ts';
import { jsonLine, otlpRequest, type SentEntry, syslogFrames } from './formats.ts';
import { post, readHeaders, requireAllAccepted, StatusError } from './http.ts';
import { appendLines } from './lines-file.ts';
import { sendStream } from './stream.ts';

/** One attempt: resolves when the receiver has all of them. */
export type Exporter = (entries: readonly SentEntry[]) => Promise<void>;

/** Reads the sink's files now. @throws Error that says which of them is of no use */
export function openExporter(sink: SinkConfig, source: SinkSource): Exporter {
  const { format, file, timeoutMs } = sink;
  const textOf = (entries: readonly SentEntry[]): string =>
    entries
      .map((entry) =>
        format === 'syslog' ? syslogFrames(entry, source, sink) : `${jsonLine(entry, source)}\n`,
      )
      .join('');
  if (file !== undefined) return (entries) => appendLines(file, textOf(entries));
  const url = new URL(sink.url ?? '');
  const secureContext = secureContextOf(sink);
  if (!url.protocol.startsWith('http'))
    return (entries) => sendStream(url, textOf(entries), secureContext, timeoutMs);
  const own = readHeaders(readIfNamed(sink.headersFile) ?? '');
  const send = (body: string | Buffer, headers: object) =>
    post(url, body, { headers: { ...headers, ...own }, secureContext, timeoutMs });
  if (format === 'jsonl')
    return halving(
      async (entries) => void (await send(textOf(entries), { 'content-type': 'application/x-ndjson' })),
    );
  if (url.pathname === '/') url.pathname = '/v1/logs';
  return halving(async (entries) => {
    const body = gzipSync(otlpRequest(entries, source, Date.now()), { level: 1 });
    const answer = await send(body, { 'content-type': 'application/json', 'content-encoding': 'gzip' });
    requireAllAccepted(answer.toString());
  });
}

/** What a receiver finds too large is sent in halves. */
function halving(send: Exporter): Exporter {
  return async function attempt(entries): Promise<void> {
    try {
      await send(entries);
    } catch (error) {
      if (!(error instanceof StatusError && error.status === 413) || entries.length === 1) throw error;
      await attempt(entries.slice(0, entries.length >> 1));
      await attempt(entries.slice(entries.length >> 1));
    }
  };
}

/** Reads the files now. @throws Error that says which of them is of no use */
export function secureContextOf({
  caFile,
  certificateFile,
  keyFile,
}: Pick<SinkConfig, 'caFile' | 'certificateFile' | 'keyFile'>): SecureContext {
  const [ca, cert, key] = [caFile, certificateFile, keyFile].map(readIfNamed);
  if (ca !== undefined) checkRoots(ca);
  try {
    // TLS itself takes an empty file, or a key of another type, and then shows no certificate.
    if (cert === undefined || new X509Certificate(cert).checkPrivateKey(createPrivateKey(key ?? '')))
      return createSecureContext({ ca, cert, key });
  } catch (cause) {
    throw new Error('its `certificate` or its `key` is not PEM', { cause });
  }
  throw new Error('its `certificate` and its `key` do not belong together');
}

export function readIfNamed(file: string | undefined): string | undefined {
  return file === undefined ? undefined : readFileSync(file, 'utf8');
}
