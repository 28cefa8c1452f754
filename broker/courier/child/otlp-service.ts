/** The courier's service for an OpenTelemetry collector: posts what the broker has encoded (OTLP/HTTP), and keeps nothing. */

import type { CollectorConfig, OtlpOutcome, OtlpPost } from '../otlp-protocol.ts';
import type { CourierConfiguration } from '../protocol.ts';
import { DeliveryError, reasonOf } from './outbound/delivery-error.ts';
import type { CourierService } from './service.ts';
import { readIfNamed, secureContextOf } from './sinks/exporter.ts';
import { post, readHeaders, StatusError } from './sinks/http.ts';

type Poster = (request: OtlpPost, body: Buffer) => Promise<OtlpOutcome>;

/** @throws Error in a trial, when the collector's files are of no use; otherwise each attempt says so */
export function otlpService({ collector }: CourierConfiguration, isTrial: boolean): CourierService {
  if (collector === undefined) return { methods: {} };
  try {
    const poster = posterOf(collector);
    const underWay = new Set<Promise<OtlpOutcome>>();
    const counted: Poster = (request, body) => {
      const attempt = poster(request, body).finally(() => underWay.delete(attempt));
      underWay.add(attempt);
      return attempt;
    };
    // What is cut off is sent again through the next courier, and may then arrive twice.
    return { methods: { 'otlp.post': counted }, finish: async () => void (await Promise.all(underWay)) };
  } catch (cause) {
    const { message } = cause as Error;
    if (isTrial) throw new Error(`telemetry.otlp: ${message}`, { cause });
    return { methods: { 'otlp.post': (): OtlpOutcome => ({ failure: message }) } };
  }
}

function posterOf(collector: CollectorConfig): Poster {
  const options = {
    headers: {
      ...readHeaders(readIfNamed(collector.headersFile) ?? ''),
      'content-type': 'application/x-protobuf',
    },
    secureContext: secureContextOf(collector),
    timeoutMs: collector.timeoutMs,
  };
  return async ({ signal }, body) => {
    const url = new URL(collector.url);
    url.pathname = `${url.pathname.replace(/\/$/, '')}/v1/${signal}`;
    try {
      return { rejected: rejectedIn(await post(url, body, options)) };
    } catch (error) {
      if (!(error instanceof DeliveryError)) return { failure: reasonOf(error as Error) };
      const status = error instanceof StatusError ? error.status : undefined;
      return { failure: error.message, status, retryAfterMs: error.retryAfterMs };
    }
  };
}

/** `partial_success.rejected_spans` or `….rejected_data_points`: field 1 of field 1 in the answers of both signals. */
function rejectedIn(answer: Buffer): number {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let weight = 1; at < answer.length && weight < 2 ** 49; weight *= 128) {
      const byte = answer[at++]!;
      value += (byte & 127) * weight;
      if (byte < 128) break;
    }
    return value;
  };
  return varint() === 0x0a && varint() > 0 && varint() === 0x08 ? varint() : 0;
}
