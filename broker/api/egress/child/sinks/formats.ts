/** Formats audit entries as JSON lines, syslog and OTLP. See docs/guides/export-audit-log.md. */

import { hash } from 'node:crypto';
import { asciiJson } from '../../../../common/text/ascii-json.ts';
import type { SinkConfig, SinkSource } from '../../sink-protocol.ts';

interface Fields {
  readonly leaf: number;
  readonly time: string;
  readonly kind: string;
  readonly traceId?: string;
  readonly [name: string]: unknown;
}

export interface SentEntry {
  /** The entry exactly as stored in the audit log. */
  readonly text: string;
  readonly fields: Fields;
  /** The RFC 6962 leaf hash in base64url, the same form as `prev` in the subject's next entry. */
  readonly leafHash: string;
}

export function toSentEntry(text: string): SentEntry {
  return { text, fields: JSON.parse(text) as Fields, leafHash: hash('sha256', `\0${text}`, 'base64url') };
}

export const LINE_START = '{"origin":';

/**
 * Returns printable ASCII without a line feed. Callers control some of an entry's strings, so escaping prevents
 * terminal and line injection. It also lets syslog messages omit the byte order mark, which receivers' JSON parsers
 * reject.
 */
export function jsonLine({ text, leafHash }: SentEntry, { origin }: SinkSource): string {
  return asciiJson(`${LINE_START}${JSON.stringify(origin)},"leafHash":"${leafHash}","entry":${text}}`);
}

function isWarning({ decision, reason }: Fields): boolean {
  return decision === 'deny' || Boolean(reason);
}

const SYSLOG_SEVERITY = { warning: 4, informational: 6 } as const;
/** An upper bound on the JSON around `text` in a part. */
const PART_OVERHEAD = 128;

/** Returns an octet-counted RFC 5424 message (RFC 6587, 3.4.1; RFC 5425, 4.3), in numbered parts if too long. */
export function syslogFrames(
  entry: SentEntry,
  source: SinkSource,
  { facility, maxMessageBytes }: Pick<SinkConfig, 'facility' | 'maxMessageBytes'>,
): string {
  const { fields, leafHash } = entry;
  const priority = facility * 8 + SYSLOG_SEVERITY[isWarning(fields) ? 'warning' : 'informational'];
  const header = (messageId: string): string =>
    `<${priority}>1 ${fields.time} ${headerField(source.hostname, 255)} lastmile - ${headerField(messageId, 32)} - `;
  const framed = (message: string): string => `${message.length} ${message}`;
  const line = jsonLine(entry, source);
  const whole = header(fields.kind) + line;
  if (whole.length <= maxMessageBytes) return framed(whole);
  const texts = slices(line, maxMessageBytes - header('part').length - PART_OVERHEAD);
  return texts
    .map((text, i) => ({ leaf: fields.leaf, leafHash, part: i + 1, parts: texts.length, text }))
    .map((part) => framed(header('part') + JSON.stringify(part)))
    .join('');
}

function headerField(text: string, maxLength: number): string {
  return text.replace(/[^!-~]/g, '_').slice(0, maxLength) || '-';
}

/** Splits printable ASCII into slices of at most `room` bytes after JSON escaping. */
function slices(line: string, room: number): string[] {
  const found: string[] = [];
  let [start, used] = [0, 0];
  for (let at = 0; at < line.length; at++) {
    const width = line[at] === '"' || line[at] === '\\' ? 2 : 1;
    if (used + width > room) {
      found.push(line.slice(start, at));
      [start, used] = [at, 0];
    }
    used += width;
  }
  return [...found, line.slice(start)];
}

const ATTRIBUTE_FIELDS =
  'leaf subject seq kind operation decision reason performed key version rule peer'.split(' ');
const TRACE_ID = /^(?!0{32})[0-9a-f]{32}$/;

/** Returns an ExportLogsServiceRequest in OTLP's JSON encoding. @param now Unix time in milliseconds */
export function otlpRequest(entries: readonly SentEntry[], source: SinkSource, now: number): string {
  const logRecords = entries.map(({ text, fields, leafHash }) => ({
    timeUnixNano: `${Date.parse(fields.time)}000000`,
    observedTimeUnixNano: `${now}000000`,
    ...(isWarning(fields)
      ? { severityNumber: 13, severityText: 'WARN' }
      : { severityNumber: 9, severityText: 'INFO' }),
    eventName: `lastmile.${fields.kind}`,
    body: { stringValue: text },
    attributes: attributes([
      ['log.record.uid', leafHash],
      ...ATTRIBUTE_FIELDS.map((name) => [`lastmile.${name}`, fields[name]] as const),
    ]),
    // Callers choose the trace id, and a malformed one would make the collector reject the whole request.
    traceId: TRACE_ID.exec(fields.traceId ?? '')?.[0],
  }));
  const resource = {
    attributes: attributes([
      ['service.name', 'lastmile'],
      ['service.version', source.version],
      ['service.instance.id', source.origin],
      ['host.name', source.hostname],
    ]),
  };
  return JSON.stringify({
    resourceLogs: [{ resource, scopeLogs: [{ scope: { name: 'lastmile.audit' }, logRecords }] }],
  });
}

function attributes(pairs: readonly (readonly [string, unknown])[]): object[] {
  return pairs
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => ({
      key,
      value:
        typeof value === 'number'
          ? { intValue: String(value) }
          : { stringValue: String(value).toWellFormed() },
    }));
}
