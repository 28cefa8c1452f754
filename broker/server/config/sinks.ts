/** Defines and validates `audit.sinks`, `telemetry.otlp` and `telemetry.traces` in lastmile.yaml. */

import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import type { CollectorConfig } from '../../api/egress/otlp-protocol.ts';
import type { SinkConfig } from '../../api/egress/sink-protocol.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { type ConfiguredPathKind, markAsPath } from '../../common/config/paths.ts';
import { duration, isLoopback, size } from '../../common/config/values.ts';
import type { Sampling } from '../../common/telemetry/traces/sampler.ts';

/** Syslog facility codes (RFC 5424, section 6.2.1). */
const FACILITIES = {
  user: 1,
  daemon: 3,
  auth: 4,
  authpriv: 10,
  audit: 13,
  local0: 16,
  local1: 17,
  local2: 18,
  local3: 19,
  local4: 20,
  local5: 21,
  local6: 22,
  local7: 23,
} as const;
/** Stays below 8,096 bytes, where rsyslog truncates by default. */
const DEFAULT_MESSAGE_BYTES = 8_000;
/** A healthy sink lags by up to one interval, and by more after a single failed attempt. */
const MIN_INTERVALS_OF_LAG = 4;
const LINE_SCHEMES = ['https', 'tls', 'http', 'tcp'];
const SCHEMES = { otlp: ['https', 'http'], syslog: ['tls', 'tcp'], jsonl: LINE_SCHEMES, ocsf: LINE_SCHEMES };

const path = (kind: ConfiguredPathKind) => markAsPath(kind, z.string().min(1).max(4096)).optional();

const CREDENTIAL_KEYS = {
  ca: path('roots').describe(
    'A PEM file with the CA certificates that verify the receiver, replacing the public roots.',
  ),
  certificate: path('certificate').describe('A PEM file with a client certificate and its intermediates.'),
  key: path('private-key').describe('A PEM file of mode 0400 or 0600 with the certificate’s private key.'),
  headers_file: path('webhook-secret').describe(
    'A file of mode 0400 or 0600 with HTTP headers to send, one per line, such as `Authorization: Bearer …`.',
  ),
};

const sink = z.strictObject({
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
    .describe(
      'The name under which the sink’s progress is stored. Renaming a sink restarts its export from the beginning.',
    ),
  format: z
    .enum(['otlp', 'jsonl', 'syslog', 'ocsf'])
    .describe(
      'OpenTelemetry logs (OTLP/HTTP), JSON lines, syslog (RFC 5424, octet-counted), or [OCSF events](audit-formats.md#ocsf-events) as JSON lines.',
    ),
  url: z
    .string()
    .min(1)
    .max(2048)
    .optional()
    .describe(
      'The receiver’s URL: `https://…` for `otlp`, `jsonl` and `ocsf`, or `tls://HOST:PORT` for `syslog`, `jsonl` and `ocsf`. Loopback addresses may use `http://` and `tcp://`. Set either this or `file`.',
    ),
  file: path('sink-file').describe(
    'For `jsonl` and `ocsf`: a file to append to. The egress process’s user must be able to write to its directory.',
  ),
  ...CREDENTIAL_KEYS,
  facility: z
    .enum(Object.keys(FACILITIES) as (keyof typeof FACILITIES)[])
    .optional()
    .describe('For `syslog`: the facility. Default: `local0`.'),
  max_message: size({ min: '1KiB', max: '1MiB' })
    .optional()
    .describe(
      `For \`syslog\`: the longest message that the receiver accepts without truncating it. Longer entries are split. Default: \`${DEFAULT_MESSAGE_BYTES}B\`.`,
    ),
  first_entry: z.int().min(0).default(0).describe('Entries before this leaf index are not sent.'),
  mandatory: z.boolean().default(false).describe('Stops key use while the sink lags by more than `max_lag`.'),
  max_lag: duration({ min: '1s', max: '1d' })
    .prefault('60s')
    .describe('The broker warns that the sink is behind when an entry has been undelivered for this long.'),
  interval: duration({ min: '100ms', max: '5m' }).prefault('1s').describe('How often new entries are sent.'),
  timeout: duration({ min: '1s', max: '2m' })
    .prefault('10s')
    .describe('The timeout for each network delivery attempt.'),
  queue_size: size({ min: '1MiB', max: '1GiB' })
    .prefault('64MiB')
    .describe('The maximum size of the sink’s disk queue. Entries that do not fit wait in the audit log.'),
});

export const sinksSchema = z
  .array(sink)
  .max(16)
  .default([])
  .describe(
    'External systems that receive a copy of every audit entry. See [exporting the audit log](../guides/export-audit-log.md).',
  );

type SinkDocument = z.output<typeof sink>;

export function checkSinks(sinks: readonly SinkDocument[], findings: Findings): void {
  for (const [i, one] of sinks.entries()) {
    const at = ['audit', 'sinks', i];
    for (const key of ['name', 'file'] as const)
      if (one[key] !== undefined && sinks.slice(0, i).some((other) => other[key] === one[key]))
        findings.add([...at, key], `another sink has the ${key} ${quoteSource(one[key])}`);
    if ((one.url === undefined) === (one.file === undefined))
      findings.add(at, `the sink ${quoteSource(one.name)} needs exactly one of \`url\` and \`file\``);
    if (one.url !== undefined) findings.add([...at, 'url'], urlFinding(one.url, one.format));
    if ((one.certificate === undefined) !== (one.key === undefined))
      findings.add(at, '`certificate` and `key` must be set together');
    if (one.max_lag < MIN_INTERVALS_OF_LAG * one.interval)
      findings.add(at, `\`max_lag\` must be at least ${MIN_INTERVALS_OF_LAG} times \`interval\``);
    const onlyFor = (what: string, applies: boolean, ...keys: (keyof SinkDocument)[]): void => {
      for (const key of keys)
        if (!applies && one[key] !== undefined) findings.add([...at, key], `is only for ${what}`);
    };
    onlyFor('the format `jsonl` or `ocsf`', ['jsonl', 'ocsf'].includes(one.format), 'file');
    onlyFor('the format `syslog`', one.format === 'syslog', 'facility', 'max_message');
    onlyFor('https:// and tls://', /^(https|tls):/i.test(one.url ?? ''), 'ca', 'certificate', 'key');
    onlyFor('https:// and http://', /^https?:/i.test(one.url ?? ''), 'headers_file');
  }
}

/** Never quotes the URL, which may contain credentials. */
function urlFinding(text: string, format: SinkDocument['format'], what = 'entries'): FileFinding {
  const url = URL.parse(text);
  const scheme = url?.protocol.slice(0, -1) ?? '';
  if (url === null || !SCHEMES[format].includes(scheme)) {
    const why = scheme === 'udp' ? ': UDP silently drops and truncates messages' : '';
    return `must be a URL that begins with ${SCHEMES[format].map((one) => `${one}://`).join(' or ')}${why}`;
  }
  if (url.username !== '' || url.password !== '')
    return 'must not contain a user or password: put credentials in `headers_file`';
  if (!scheme.startsWith('http') && (Number(url.port) === 0 || url.href !== `${scheme}://${url.host}`))
    return `must be ${scheme}://HOST:PORT`;
  if (scheme === 'https' || scheme === 'tls' || isLoopback(url.hostname.replace(/^\[|\]$/g, '')))
    return undefined;
  return `${scheme}:// is only for loopback addresses such as 127.0.0.1: ${what} must use TLS to leave the machine`;
}

export function toSink(one: SinkDocument, at: (path: string) => string): SinkConfig {
  return {
    name: one.name,
    format: one.format,
    url: one.url,
    file: one.file && at(one.file),
    ...toCredentialFiles(one, at),
    facility: FACILITIES[one.facility ?? 'local0'],
    maxMessageBytes: one.max_message ?? DEFAULT_MESSAGE_BYTES,
    firstLeaf: one.first_entry,
    isMandatory: one.mandatory,
    maxLagMs: one.max_lag,
    intervalMs: one.interval,
    timeoutMs: one.timeout,
    queueBytes: one.queue_size,
  };
}

function toCredentialFiles(
  one: Pick<SinkDocument, keyof typeof CREDENTIAL_KEYS>,
  at: (path: string) => string,
) {
  return {
    caFile: one.ca && at(one.ca),
    certificateFile: one.certificate && at(one.certificate),
    keyFile: one.key && at(one.key),
    headersFile: one.headers_file && at(one.headers_file),
  };
}

export const otlpSchema = z
  .strictObject({
    url: z
      .string()
      .min(1)
      .max(2048)
      .describe(
        'The collector’s OTLP/HTTP base URL, such as `https://collector.example.org:4318`. Loopback addresses may use `http://`. `/v1/traces` and `/v1/metrics` are appended.',
      ),
    ...CREDENTIAL_KEYS,
    timeout: duration({ min: '1s', max: '2m' })
      .prefault('10s')
      .describe('The timeout for each export attempt.'),
    metrics: z.boolean().default(true).describe('Also exports metrics, every `telemetry.interval`.'),
  })
  .optional()
  .describe(
    'An OpenTelemetry collector that receives traces and metrics from the egress process. See [tracing](../guides/monitoring.md#tracing).',
  );

export const tracesSchema = z
  .strictObject({
    ratio: z.number().min(0).max(1).default(0.01).describe('The fraction of requests to sample at random.'),
    follow_callers: z
      .boolean()
      .default(true)
      .describe('Lets the sampled flag in a caller’s `traceparent` decide whether its request is traced.'),
    per_workload: z
      .int()
      .min(1)
      .max(10_000)
      .default(100)
      .describe(
        'The maximum number of requests per second that one workload can trace with the sampled flag, in addition to `ratio`. The limit for all workloads together is ten times this.',
      ),
  })
  .optional()
  .describe('Enables tracing. Use `{}` for the defaults. Requires `otlp`.');

interface TelemetryDocument {
  readonly otlp?: z.output<typeof otlpSchema>;
  readonly traces?: z.output<typeof tracesSchema>;
}

export interface OtlpConfig {
  readonly collector: CollectorConfig;
  readonly sendsMetrics: boolean;
  readonly traces: Sampling | undefined;
}

export function checkOtlp({ otlp, traces }: TelemetryDocument, findings: Findings): void {
  if (otlp === undefined) {
    if (traces !== undefined)
      findings.add(['telemetry', 'traces'], 'needs `telemetry.otlp`, the collector that receives the traces');
    return;
  }
  const at = ['telemetry', 'otlp'];
  findings.add([...at, 'url'], urlFinding(otlp.url, 'otlp', 'traces and metrics'));
  if ((otlp.certificate === undefined) !== (otlp.key === undefined))
    findings.add(at, '`certificate` and `key` must be set together');
  for (const key of ['ca', 'certificate', 'key'] as const)
    if (otlp[key] !== undefined && !/^https:/i.test(otlp.url))
      findings.add([...at, key], 'is only for https://');
  if (!otlp.metrics && traces === undefined)
    findings.add(at, 'has nothing to export: add `telemetry.traces`, or remove `metrics: false`');
}

export function toOtlp(
  { otlp, traces }: TelemetryDocument,
  at: (path: string) => string,
): OtlpConfig | undefined {
  return (
    otlp && {
      collector: { url: otlp.url, ...toCredentialFiles(otlp, at), timeoutMs: otlp.timeout },
      sendsMetrics: otlp.metrics,
      traces: traces && {
        ratio: traces.ratio,
        followsCallers: traces.follow_callers,
        perWorkload: traces.per_workload,
      },
    }
  );
}
