/** The egress service that posts encoded telemetry to an OTLP/HTTP collector, without queueing it. */

import type { Egress } from '../../../common/http/proxy.ts';
import type { CollectorConfig, OtlpOutcome, OtlpPost } from '../otlp-protocol.ts';
import type { EgressProcessConfiguration } from '../protocol.ts';
import { DeliveryError, quoteReceiver, reasonOf } from './outbound/delivery-error.ts';
import type { EgressService } from './service.ts';
import { readIfNamed, secureContextOf } from './sinks/exporter.ts';
import { post, readHeaders, StatusError } from './sinks/http.ts';
import { readPartialSuccess, signalUrl } from './sinks/otlp.ts';

type Poster = (request: OtlpPost, body: Buffer) => Promise<OtlpOutcome>;

/** Unusable collector files throw in a dry run. Otherwise each attempt reports the error. */
export function otlpService(
  { collector, egress }: EgressProcessConfiguration,
  isDryRun: boolean,
): EgressService {
  if (collector === undefined) return { methods: {} };
  try {
    const poster = createPoster(collector, egress);
    const inFlight = new Set<Promise<OtlpOutcome>>();
    const counted: Poster = (request, body) => {
      const attempt = poster(request, body).finally(() => inFlight.delete(attempt));
      inFlight.add(attempt);
      return attempt;
    };
    // Wait for in-flight posts. An interrupted one is resent by the next egress process and may arrive twice.
    return { methods: { 'otlp.post': counted }, finish: async () => void (await Promise.all(inFlight)) };
  } catch (cause) {
    const { message } = cause as Error;
    if (isDryRun) throw new Error(`telemetry.otlp: ${message}`, { cause });
    return { methods: { 'otlp.post': (): OtlpOutcome => ({ failure: message }) } };
  }
}

function createPoster(collector: CollectorConfig, egress: Egress | undefined): Poster {
  const options = {
    egress,
    tls: { secureContext: secureContextOf(collector) },
    headers: { 'content-type': 'application/x-protobuf' },
    secretHeaders: readHeaders(readIfNamed(collector.headersFile) ?? ''),
    timeoutMs: collector.timeoutMs,
  };
  // A headers file shared with a sink cannot change the encoding of these signals.
  delete options.secretHeaders['content-type'];
  return async ({ signal }, body) => {
    try {
      const { rejected, reason } = readPartialSuccess(
        await post(signalUrl(collector.url, signal), body, options),
      );
      return { rejected, quotedReason: quoteReceiver(reason, options.secretHeaders) };
    } catch (error) {
      if (!(error instanceof DeliveryError)) return { failure: reasonOf(error as Error) };
      const status = error instanceof StatusError ? error.status : undefined;
      return { failure: error.message, status, retryAfterMs: error.retryAfterMs };
    }
  };
}
