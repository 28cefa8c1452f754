/** Entries as receivers get them: JSON lines, syslog messages and OTLP log records. deploy/audit/sinks.md describes each. */

import { hash } from 'node:crypto';
import type { SinkConfig, SinkSource } from '../../sink-protocol.ts';

/** What of an entry goes into headers and attributes. */
interface Fields {
  readonly leaf: number;
  readonly time: string;
  readonly kind: string;
  readonly traceId?: string;
  readonly [name: string]: unknown;
}

export interface SentEntry {
  /** Exactly as in the log. */
  readonly text: string;
  readonly fields: Fields;
  /** RFC 6962, in base64url as `prev` of the subject's next entry has it. */
  readonly leafHash: string;
}

export function toSentEntry(text: string): SentEntry {
  return { text, fields: JSON.parse(text) as Fields, leafHash: hash('sha256', `\0${text}`, 'base64url') };
}

/** How every JSON line begins. */
export const LINE_START = '{"origin":';

/**
 * Printable ASCII, without the line feed. Callers choose some of an entry's texts: escaped, these act on no terminal and end no
 * line, and a syslog message needs no byte order mark, which receivers' JSON parsers refuse.
 */
export function jsonLine({ text, leafHash }: SentEntry, { origin }: SinkSource): string {
  return `${LINE_START}${JSON.stringify(origin)},"leafHash":"${leafHash}","entry":${text}}`.replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function isWarning({ decision, reason }: Fields): boolean {
  return decision === 'deny' || Boolean(reason);
}

const SYSLOG_SEVERITY = { warning: 4, informational: 6 } as const;
/** More than what surrounds `text` in a part. */
const PART_OVERHEAD = 128;

/** RFC 5424 messages, octet-counted (RFC 6587, 3.4.1; RFC 5425, 4.3): one, or numbered parts where that would be too long. */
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

/** Slices of printable ASCII, each of at most `room` bytes inside a JSON string. */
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

/** ExportLogsServiceRequest in OTLP's JSON encoding. @param now milliseconds of the Unix epoch */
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
    // Callers choose it, and one that is malformed would make a collector refuse the whole request.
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
