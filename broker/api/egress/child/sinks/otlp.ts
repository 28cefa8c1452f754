/** The rules of OTLP/HTTP that logs, traces and metrics share: the URL of a signal, and the content of a response. */

import protobuf from 'protobufjs/minimal.js';
import { isWebPage } from '../outbound/web-page.ts';

const VARINT = 0;
const LENGTH_DELIMITED = 2;
const SIGNAL_PATH = /(\/v1\/(logs|traces|metrics))?\/*$/;

/** Appends `/v1/SIGNAL` to the base URL, in place of a signal's path that is already there. */
export function signalUrl(base: string, signal: 'logs' | 'traces' | 'metrics'): URL {
  const url = new URL(base);
  url.pathname = url.pathname.replace(SIGNAL_PATH, `/v1/${signal}`);
  return url;
}

/** Reads `partial_success` of an export response, in JSON or protobuf. Any other body rejects nothing. */
export function readPartialSuccess(body: Buffer): { rejected: number; reason: string } {
  const json = parseJson(body);
  const partial = Object(json?.['partialSuccess'] ?? json?.['partial_success']);
  const fields = protobufFields(json === undefined ? protobufFields(body).get(1) : undefined);
  // The name differs by signal: rejectedLogRecords, rejectedSpans, rejectedDataPoints.
  const count = Object.keys(partial).find((name) => name.startsWith('rejected'));
  const rejected = Number(count === undefined ? fields.get(1) : partial[count]);
  return {
    rejected: Number.isSafeInteger(rejected) ? Math.max(0, rejected) : 0,
    reason: textOf(partial.errorMessage ?? partial.error_message ?? fields.get(2)),
  };
}

/** The reason in an error response: `message` of a google.rpc.Status, or else the body itself unless it is HTML. */
export function readErrorMessage(body: Buffer, contentType = ''): string {
  if (contentType.includes('protobuf')) return textOf(protobufFields(body).get(2));
  return textOf(parseJson(body)?.['message']) || (isWebPage(body) ? '' : body.toString());
}

function textOf(value: unknown): string {
  return typeof value === 'string' || Buffer.isBuffer(value) ? value.toString() : '';
}

function parseJson(body: Buffer): Record<string, unknown> | undefined {
  try {
    return Object(JSON.parse(new TextDecoder().decode(body)));
  } catch {
    return undefined;
  }
}

/** The varint and length-delimited fields of a message, by number, up to the first field that is neither or is cut off. */
function protobufFields(message: Buffer | number | undefined): ReadonlyMap<number, Buffer | number> {
  const fields = new Map<number, Buffer | number>();
  if (!Buffer.isBuffer(message)) return fields;
  const reader = protobuf.Reader.create(message);
  try {
    while (reader.pos < reader.len) {
      const tag = reader.uint32();
      const wireType = tag & 7;
      if (wireType === VARINT) fields.set(tag >>> 3, Number(reader.int64().toString()));
      else if (wireType === LENGTH_DELIMITED) fields.set(tag >>> 3, Buffer.from(reader.bytes()));
      else break;
    }
  } catch {
    // The body is cut off, or is no protobuf.
  }
  return fields;
}
