/** Encodes the OTLP fields that spans share. Field numbers are from opentelemetry/proto/trace/v1/trace.proto. */

import protobuf from 'protobufjs';

export const SpanKind = { Internal: 1, Server: 2, Client: 3 } as const;
const STATUS_CODE_ERROR = 2;

type Attributes = Readonly<Record<string, string>>;

/** Encodes a length-delimited field whose content is the concatenation of `parts`. */
function field(number: number, ...parts: readonly (string | Uint8Array)[]): Uint8Array {
  const content = Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
  return Buffer.concat([fieldHead(number, content.length), content]);
}

/** Encodes the tag and length of a length-delimited field. */
export function fieldHead(number: number, length: number): Uint8Array {
  return protobuf.Writer.create()
    .uint32((number << 3) | 2)
    .uint32(length)
    .finish();
}

function varint(number: number, value: number): Uint8Array {
  return protobuf.Writer.create()
    .uint32(number << 3)
    .uint32(value)
    .finish();
}

/** Repeated KeyValue. */
function keyValues(number: number, attributes: Attributes): Uint8Array[] {
  return Object.entries(attributes).map(([key, text]) =>
    field(number, field(1, key), field(2, field(1, text))),
  );
}

/** ResourceSpans.resource. */
export function resourceField(attributes: Attributes): Uint8Array {
  return field(1, ...keyValues(1, attributes));
}

/** ScopeSpans.scope. */
export function scopeField(name: string, version: string): Uint8Array {
  return field(1, field(1, name), field(2, version));
}

/** Span.name, Span.kind and Span.attributes. */
export function spanFields(name: string, kind: number, attributes: Attributes = {}): Uint8Array {
  return Buffer.concat([field(5, name), varint(6, kind), attributeFields(attributes)]);
}

/** Span.attributes. */
export function attributeFields(attributes: Attributes): Uint8Array {
  return Buffer.concat(keyValues(9, attributes));
}

/** Span.status, and the attribute `error.type`. */
export function errorFields(reason: string): Uint8Array {
  const status = field(15, field(2, reason), varint(3, STATUS_CODE_ERROR));
  return Buffer.concat([attributeFields({ 'error.type': reason }), status]);
}

/** Encodes an integer Span.attributes entry. The caller appends its value as a varint of `valueBytes` bytes. */
export function integerAttributeHead(key: string, valueBytes: number): Uint8Array {
  const value = Buffer.concat([Buffer.of(3 << 3), Buffer.alloc(valueBytes)]);
  return field(9, field(1, key), field(2, value)).subarray(0, -valueBytes);
}
