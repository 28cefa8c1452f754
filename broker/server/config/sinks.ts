/** Defines and validates `audit.sinks`, `telemetry.otlp` and `telemetry.traces` in lastmile.yaml. */

import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import type { CollectorConfig } from '../../api/egress/otlp-protocol.ts';
import type { SinkConfig } from '../../api/egress/sink-protocol.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { type ConfiguredPathKind, markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration, isLoopback, itemName, size } from '../../common/config/values.ts';
import type { Sampling } from '../../common/telemetry/traces/sampler.ts';
import type { ConfigDocument } from './schema.ts';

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
  ca: setting(path('roots'), {
    description: 'A PEM file with the CA certificates that verify the receiver, replacing the public roots.',
    reload: LIVE,
    security: rules.TRUST_FILE,
  }),
  certificate: setting(path('certificate'), {
    description: 'A PEM file with a client certificate and its intermediates.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  key: setting(path('private-key'), {
    description: 'A PEM file of mode 0400 or 0600 with the certificate’s private key.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  headers_file: setting(path('webhook-secret'), {
    description:
      'A file of mode 0400 or 0600 with HTTP headers to send, one per line, such as `Authorization: Bearer …`.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
};

const sink = group({
  name: setting(itemName(), {
    description:
      'The name under which the sink’s progress is stored. Renaming a sink restarts its export from the beginning.',
    reload: LIVE,
    security: rules.ITEM_NAME,
  }),
  format: setting(z.enum(['otlp', 'jsonl', 'syslog', 'ocsf']), {
    description:
      'OpenTelemetry logs (OTLP/HTTP), JSON lines, syslog (RFC 5424, octet-counted), or [OCSF events](audit-formats.md#ocsf-events) as JSON lines.',
    reload: LIVE,
    security: rules.ANY,
  }),
  url: setting(z.string().min(1).max(2048).optional(), {
    description:
      'The receiver’s URL: `https://…` for `otlp`, `jsonl` and `ocsf`, or `tls://HOST:PORT` for `syslog`, `jsonl` and `ocsf`. Loopback addresses may use `http://` and `tcp://`. Set either this or `file`.',
    reload: LIVE,
    security: rules.ENDPOINT,
  }),
  file: setting(path('sink-file'), {
    description:
      'For `jsonl` and `ocsf`: a file to append to. The egress process’s user must be able to write to its directory.',
    reload: LIVE,
    security: rules.ANY,
  }),
  ...CREDENTIAL_KEYS,
  facility: setting(z.enum(Object.keys(FACILITIES) as (keyof typeof FACILITIES)[]).optional(), {
    description: 'For `syslog`: the facility. Default: `local0`.',
    reload: LIVE,
    security: { ...rules.ANY, unset: 'local0' },
  }),
  max_message: setting(size({ min: '1KiB', max: '1MiB' }).optional(), {
    description: `For \`syslog\`: the longest message that the receiver accepts without truncating it. Longer entries are split. Default: \`${DEFAULT_MESSAGE_BYTES}B\`.`,
    reload: LIVE,
    security: rules.ANY,
  }),
  first_entry: setting(z.int().min(0).default(0), {
    description: 'Entries before this leaf index are not sent.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  mandatory: setting(z.boolean().default(false), {
    description: 'Stops key use while the sink lags by more than `max_lag`.',
    reload: LIVE,
    security: rules.OFF_WEAKENS,
  }),
  max_lag: setting(duration({ min: '1s', max: '1d' }).prefault('60s'), {
    description: 'The broker warns that the sink is behind when an entry has been undelivered for this long.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  interval: setting(duration({ min: '100ms', max: '5m' }).prefault('1s'), {
    description: 'How often new entries are sent.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  timeout: setting(duration({ min: '1s', max: '2m' }).prefault('10s'), {
    description: 'The timeout for each network delivery attempt.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
  queue_size: setting(size({ min: '1MiB', max: '1GiB' }).prefault('64MiB'), {
    description: 'The maximum size of the sink’s disk queue. Entries that do not fit wait in the audit log.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
});

export const sinksSchema = setting(z.array(sink).max(16).default([]), {
  description:
    'External systems that receive a copy of every audit entry. See [exporting the audit log](../guides/export-audit-log.md).',
  reload: LIVE,
  // A further sink is a further copy of the log. Redirecting an existing one is drift.
  security: rules.REMOVING_WEAKENS,
});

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

const otlp = group({
  url: setting(z.string().min(1).max(2048), {
    description:
      'The collector’s OTLP/HTTP base URL, such as `https://collector.example.org:4318`. Loopback addresses may use `http://`. `/v1/traces` and `/v1/metrics` are appended.',
    reload: LIVE,
    security: rules.ENDPOINT,
  }),
  ...CREDENTIAL_KEYS,
  timeout: setting(duration({ min: '1s', max: '2m' }).prefault('10s'), {
    description: 'The timeout for each export attempt.',
    reload: LIVE,
    security: rules.CAPACITY,
  }),
  metrics: setting(z.boolean().default(true), {
    description: 'Also exports metrics, every `telemetry.interval`.',
    reload: LIVE,
    security: rules.OFF_WEAKENS,
  }),
});

export const otlpSchema = setting(otlp.optional(), {
  description:
    'An OpenTelemetry collector that receives traces and metrics from the egress process. See [tracing](../guides/monitoring.md#tracing).',
  reload: LIVE,
  security: rules.RECIPIENT,
});

const TRACES = rules.irrelevant('traces name no workload or key, and decide nothing');

const traces = group({
  ratio: setting(z.number().min(0).max(1).default(0.01), {
    description: 'The fraction of requests to sample at random.',
    reload: LIVE,
    security: TRACES,
  }),
  follow_callers: setting(z.boolean().default(true), {
    description: 'Lets the sampled flag in a caller’s `traceparent` decide whether its request is traced.',
    reload: LIVE,
    security: TRACES,
  }),
  per_workload: setting(z.int().min(1).max(10_000).default(100), {
    description:
      'The maximum number of requests per second that one workload can trace with the sampled flag, in addition to `ratio`. The limit for all workloads together is ten times this.',
    reload: LIVE,
    security: TRACES,
  }),
});

export const tracesSchema = setting(traces.optional(), {
  description: 'Enables tracing. Use `{}` for the defaults. Requires `otlp`.',
  reload: LIVE,
  security: TRACES,
});

type TelemetryDocument = ConfigDocument['telemetry'];

interface OtlpConfig {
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
