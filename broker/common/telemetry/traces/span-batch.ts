/** Converts request traces into spans, and batches them into one OTLP ExportTraceServiceRequest. */

import type { Method } from '../../../base/methods.ts';
import { VERSION } from '../version.ts';
import {
  attributeFields,
  errorFields,
  fieldHead,
  integerAttributeHead,
  resourceField,
  SpanKind,
  scopeField,
  spanFields,
} from './otlp-fields.ts';
import type { RequestTrace, TraceContext } from './request-trace.ts';

/** Memoises `make`. The cache is unbounded, so the keys must come from a fixed set. */
function memoized<Key>(make: (key: Key) => Uint8Array): (key: Key) => Uint8Array {
  const made = new Map<Key, Uint8Array>();
  return (key) => made.get(key) ?? made.set(key, make(key)).get(key)!;
}

const ofGateway = memoized(({ path }: Method) =>
  spanFields(path.slice(1), SpanKind.Server, { 'rpc.system.name': 'grpc', 'rpc.method': path.slice(1) }),
);
const ofBroker = memoized(({ service, name }: Method) => spanFields(`${service}.${name}`, SpanKind.Server));
const ofStep = memoized((name: string) =>
  spanFields(name, name === 'token' ? SpanKind.Client : SpanKind.Internal),
);
const ofCall = memoized((name: string) => spanFields(name, SpanKind.Server));
const ofToken = memoized((name: string) => attributeFields({ 'lastmile.token': name }));
const ofError = memoized(errorFields);
const ofLeaf = memoized((bytes: number) => integerAttributeHead('lastmile.log.leaf_index', bytes));

const SCOPE = scopeField('lastmile', VERSION);
/** Special parent values: the caller's span, and no parent. A request's own spans are numbered from 0. */
const CALLER = -1;
const NO_PARENT = -2;
/** An upper bound on a span's size. The API and the schema of lastmile.yaml limit the length of names. */
const MAX_SPAN_BYTES = 1024;
const WORD = 2 ** 32;

class Ids {
  /** The trace id, followed by the id of the caller's span. */
  readonly bytes = Buffer.alloc(24);
  readonly view = new DataView(this.bytes.buffer, this.bytes.byteOffset);
  /** The two halves of the request's first span id. Its other spans use consecutive ids. */
  high = 0;
  low = 0;

  begin({ traceId, parentId }: TraceContext): void {
    this.bytes.write(traceId, 0, 'hex');
    if (parentId !== undefined) this.bytes.write(parentId, 16, 'hex');
    this.high = 1 + Math.floor(Math.random() * (WORD - 1));
    this.low = Math.floor(Math.random() * WORD);
  }
}

/** Writes ScopeSpans.spans directly. Protobuf allows any field order, so pre-encoded fields follow ids and times. */
class Spans {
  readonly #resource: Uint8Array;
  readonly #ids: Ids;
  #bytes = new Uint8Array(16 * MAX_SPAN_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #spanAt = 0;
  length = 0;

  constructor(resource: Uint8Array, ids: Ids) {
    this.#resource = resource;
    this.#ids = ids;
  }

  /** `start` and `end` are Unix milliseconds. */
  begin(number: number, parent: number, start: number, end: number, fields: Uint8Array): void {
    if (this.#bytes.length - this.length < MAX_SPAN_BYTES) this.#grow();
    const { view: ids, high, low } = this.#ids;
    this.#spanAt = this.length;
    // Reserve one byte for the tag and two for the length.
    this.length += 3;
    this.#id(0x0a10, ids.getUint32(0), ids.getUint32(4));
    this.#view.setUint32(this.length, ids.getUint32(8));
    this.#view.setUint32(this.length + 4, ids.getUint32(12));
    this.length += 8;
    this.#id(0x1208, high, low + number);
    if (parent === CALLER) this.#id(0x2208, ids.getUint32(16), ids.getUint32(20));
    else if (parent !== NO_PARENT) this.#id(0x2208, high, low + parent);
    this.#time(0x39, start);
    this.#time(0x41, end);
    this.add(fields);
  }

  add(fields: Uint8Array): void {
    this.#bytes.set(fields, this.length);
    this.length += fields.length;
  }

  addLeaf(leafIndex: number): void {
    let bytes = 1;
    for (let rest = leafIndex; rest >= 128; rest = Math.floor(rest / 128)) bytes++;
    this.add(ofLeaf(bytes));
    for (let rest = leafIndex; bytes-- > 0; rest = Math.floor(rest / 128))
      this.#bytes[this.length++] = (rest % 128) | (bytes > 0 ? 128 : 0);
  }

  end(error?: string): void {
    if (error !== undefined) this.add(ofError(error));
    const length = this.length - this.#spanAt - 3;
    // The length always takes two bytes, because protobuf accepts non-minimal varints.
    this.#bytes[this.#spanAt] = 0x12;
    this.#bytes[this.#spanAt + 1] = (length & 127) | 128;
    this.#bytes[this.#spanAt + 2] = length >> 7;
  }

  /** Returns ExportTraceServiceRequest.resource_spans in parts, which are valid until the next `begin`. */
  take(): Uint8Array[] {
    if (this.length === 0) return [];
    const spans = this.#bytes.subarray(0, this.length);
    const scoped = fieldHead(2, SCOPE.length + spans.length);
    const head = fieldHead(1, this.#resource.length + scoped.length + SCOPE.length + spans.length);
    this.length = 0;
    return [head, this.#resource, scoped, SCOPE, spans];
  }

  /** @param head the field's tag and length */
  #id(head: number, high: number, low: number): void {
    this.#view.setUint16(this.length, head);
    this.#view.setUint32(this.length + 2, high);
    this.#view.setUint32(this.length + 6, low);
    this.length += 10;
  }

  /** Writes fixed64 nanoseconds. A double is accurate to 0.25 µs here, and cheaper than a BigInt. */
  #time(tag: number, milliseconds: number): void {
    const nanoseconds = milliseconds * 1e6;
    const high = Math.floor(nanoseconds / WORD);
    this.#bytes[this.length] = tag;
    this.#view.setUint32(this.length + 1, nanoseconds - high * WORD, true);
    this.#view.setUint32(this.length + 5, high, true);
    this.length += 9;
  }

  #grow(): void {
    const bytes = new Uint8Array(2 * this.#bytes.length);
    bytes.set(this.#bytes);
    [this.#bytes, this.#view] = [bytes, new DataView(bytes.buffer)];
  }
}

export class SpanBatch {
  readonly #ids = new Ids();
  readonly #gateway: Spans;
  readonly #broker: Spans;
  readonly #worker: Spans;
  #spans = 0;
  /** The Unix time, in milliseconds, at which `performance.now()` was 0. */
  #origin = 0;

  /** @param resource the attributes that all processes have in common */
  constructor(resource: Readonly<Record<string, string>>) {
    const of = (name: string) => new Spans(resourceField({ ...resource, 'service.name': name }), this.#ids);
    this.#gateway = of('lastmile-gateway');
    this.#broker = of('lastmile');
    this.#worker = of('lastmile-token-worker');
  }

  get bytes(): number {
    return this.#gateway.length + this.#broker.length + this.#worker.length;
  }

  add(trace: RequestTrace, context: TraceContext, method: Method): void {
    if (this.#spans === 0) this.#origin = clockOrigin();
    const [gateway, broker, worker, origin] = [this.#gateway, this.#broker, this.#worker, this.#origin];
    this.#ids.begin(context);
    const parent = context.parentId === undefined ? NO_PARENT : CALLER;
    gateway.begin(0, parent, origin + trace.arrivedAt, origin + trace.departedAt, ofGateway(method));
    gateway.end(trace.reason);
    broker.begin(1, 0, origin + trace.receivedAt, origin + trace.answeredAt, ofBroker(method));
    if (trace.leafIndex !== undefined) broker.addLeaf(trace.leafIndex);
    broker.end(trace.reason);
    let next = 2;
    for (const { name, start, end, token, error, calls } of trace.steps) {
      const step = next++;
      broker.begin(step, 1, origin + start, origin + end, ofStep(name));
      if (token !== undefined) broker.add(ofToken(token));
      broker.end(error);
      for (const call of calls ?? []) {
        worker.begin(next++, step, origin + call.start, origin + call.end, ofCall(call.name));
        worker.end();
      }
    }
    this.#spans += next;
  }

  /** Returns the spans added since the last call, and empties the batch. */
  take(): { readonly body: Buffer; readonly spans: number } {
    const spans = this.#spans;
    this.#spans = 0;
    return {
      body: Buffer.concat([this.#gateway, this.#broker, this.#worker].flatMap((of) => of.take())),
      spans,
    };
  }
}

/** Prefers the more precise `timeOrigin` to `Date.now()`, unless the clock has been adjusted since startup. */
function clockOrigin(): number {
  const now = Date.now() - performance.now();
  return Math.abs(now - performance.timeOrigin) < 2 ? performance.timeOrigin : now;
}
