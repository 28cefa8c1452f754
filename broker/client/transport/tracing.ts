/** Creates an OpenTelemetry span for each call, and the `traceparent` that makes the broker's spans its children. */

import { LastmileError } from './errors.ts';

/** The part of `@opentelemetry/api` 1.x that the client uses. The application supplies it, so it is no dependency. */
export interface OpenTelemetryApi {
  readonly trace: { getTracer(name: string): Tracer };
}

interface Tracer {
  startSpan(name: string, options: { kind: number; attributes: Record<string, string> }): Span;
}

interface Span {
  spanContext(): { readonly traceId: string; readonly spanId: string; readonly traceFlags: number };
  setAttribute(key: string, value: string): unknown;
  setStatus(status: { code: number; message: string }): unknown;
  end(): void;
}

const SPAN_KIND_CLIENT = 2;
const STATUS_ERROR = 2;
/** The trace id if the application has started no SDK and no span is active. */
const NO_TRACE = '0'.repeat(32);

/** Runs a call and its retries in one span. `traceparent` follows W3C Trace Context, section 3.2. */
export type Traced = <T>(path: string, call: (traceparent?: string) => Promise<T>) => Promise<T>;

/** Spans record the method and error reason. They omit key names, and error messages, which may contain them. */
export function createTracer(api: OpenTelemetryApi | undefined, host: string): Traced {
  if (api === undefined) return (_path, call) => call();
  const tracer = api.trace.getTracer('lastmile-client');
  return async (path, call) => {
    // Skip this long poll, which repeats for the client's whole lifetime.
    if (path.endsWith('/WatchKeys')) return call();
    const method = path.slice(1);
    const attributes = { 'rpc.system.name': 'grpc', 'rpc.method': method, 'server.address': host };
    const span = tracer.startSpan(method, { kind: SPAN_KIND_CLIENT, attributes });
    const { traceId, spanId, traceFlags } = span.spanContext();
    try {
      return await call(traceId === NO_TRACE ? undefined : `00-${traceId}-${spanId}-0${traceFlags & 1}`);
    } catch (error) {
      const reason = error instanceof LastmileError ? error.reason : '_OTHER';
      span.setAttribute('error.type', reason);
      span.setStatus({ code: STATUS_ERROR, message: reason });
      throw error;
    } finally {
      span.end();
    }
  };
}
