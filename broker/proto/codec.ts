/** Encodes and decodes the messages that the .proto files declare. */

import protobuf from 'protobufjs';
import { addWithUses, definitionOf } from './definitions.ts';

// The client is a library, so protobufjs may be shared with the host application. This file therefore never changes its
// global configuration. It customises only this reader and the defaults of Lastmile's own types.

const EMPTY = new Uint8Array(0);

class WireReader extends protobuf.BufferReader {
  override uint64(): protobuf.Long {
    return asNumber(super.uint64());
  }

  override int64(): protobuf.Long {
    return asNumber(super.int64());
  }

  /** @throws RangeError if the length exceeds the remaining bytes. protobufjs would truncate one name into another. */
  override string(): string {
    const start = this.pos;
    const length = this.uint32();
    if (length > this.len - this.pos) throw new RangeError('a string is longer than its message');
    this.pos = start;
    return super.string();
  }
}

/**
 * protobufjs returns a Long only if the `long` package is loaded. No precision is lost: callers choose no uint64
 * value, and tree sizes and counts stay below 2^53.
 */
function asNumber(value: protobuf.Long | number): protobuf.Long {
  const number =
    typeof value === 'number' ? value : protobuf.util.LongBits.from(value).toNumber(value.unsigned);
  return number as unknown as protobuf.Long;
}

export interface Codec<In, Out> {
  /** @throws Error if `value` has a field of the wrong type */
  encode(value: In): Buffer;
  /** Unset scalar fields decode as their proto3 defaults. @throws Error if `bytes` is not a message of this type */
  decode(bytes: Uint8Array): Out;
}

/** Holds the types that have been used so far. */
const root = new protobuf.Root();

/** Makes an unset uint64 decode as 0 instead of a Long, and unset `bytes` as a Uint8Array instead of an array. */
function setDefaults(object: protobuf.ReflectionObject): void {
  if (!(object instanceof protobuf.Type)) return;
  for (const field of object.fieldsArray) {
    const value = defaultOf(field);
    field.long = false;
    field.resolve();
    if (value === undefined || field.repeated || field.map) continue;
    field.typeDefault = value;
    field.defaultValue = value;
    (object.ctor.prototype as Record<string, unknown>)[field.name] = value;
  }
  for (const nested of object.nestedArray) setDefaults(nested);
}

function defaultOf(field: protobuf.Field): unknown {
  if (field.type === 'bytes') return EMPTY;
  return field.long ? 0 : undefined;
}

/** Returns the codec for a fully qualified message name, such as `lastmile.v1.SignRequest`. */
export function codec<In extends object, Out extends object>(fullName: string): Codec<In, Out> {
  let built: protobuf.Type | undefined;
  const type = (): protobuf.Type => {
    built ??= messageType(fullName);
    return built;
  };
  return {
    encode: (value) =>
      type()
        .encode(value as { [k: string]: unknown })
        .finish() as Buffer,
    decode: (bytes) => type().decode(new WireReader(asBuffer(bytes))) as unknown as Out,
  };
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Builds a top-level message's type on first use. */
export function messageType(fullName: string): protobuf.Type {
  const added = addWithUses(root, fullName);
  if (added.length > 0) root.resolveAll();
  for (const object of added) setDefaults(object);
  return root.lookupType(fullName);
}

/** Returns a message's fields by name, without building its type. */
export function declaredFields(
  fullName: string,
): Readonly<Record<string, protobuf.IField | protobuf.IMapField>> {
  return definitionOf(fullName).json.fields ?? {};
}

/** Lists the methods of public services, in .proto order. The client package lacks Admin and Audit. */
export function declaredMethods(
  services: readonly DeclaredMethod['service'][] = ['KeyUse', 'Attestation', 'Admin', 'Audit', 'Approvals'],
): readonly DeclaredMethod[] {
  const methods: DeclaredMethod[] = [];
  for (const name of services) {
    for (const [methodName, method] of Object.entries(
      definitionOf(`lastmile.v1.${name}`).json.methods ?? {},
    )) {
      methods.push({
        service: name,
        name: methodName,
        requestType: `lastmile.v1.${method.requestType}`,
        responseType: `lastmile.v1.${method.responseType}`,
        streaming: method.requestStream === true,
      });
    }
  }
  return methods;
}

interface DeclaredMethod {
  readonly service: 'KeyUse' | 'Attestation' | 'Admin' | 'Audit' | 'Approvals';
  readonly name: string;
  readonly requestType: string;
  readonly responseType: string;
  readonly streaming: boolean;
}

/** True if an encoded message has more than `max` top-level fields or is malformed. It allocates none of them. */
export function exceedsFields(bytes: Uint8Array, max: number): boolean {
  const reader = protobuf.Reader.create(bytes);
  try {
    for (let i = 0; i < max && reader.pos < reader.len; i++) reader.skipType(reader.uint32() & 7);
  } catch {
    return true;
  }
  return reader.pos < reader.len;
}
