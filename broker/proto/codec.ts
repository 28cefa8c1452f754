/** Reads and writes messages of the contract, as its .proto files declare them. */

import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';

// protobufjs is one for the whole process, and the process may be somebody else's (the client is a library): nothing of
// it is configured or replaced here. What Lastmile reads otherwise is this reader, and the defaults of its own types.

const EMPTY = new Uint8Array(0);

class WireReader extends protobuf.BufferReader {
  override uint64(): protobuf.Long {
    return asNumber(super.uint64());
  }

  override int64(): protobuf.Long {
    return asNumber(super.int64());
  }

  /**
   * @throws RangeError for a string that announces more bytes than there are: protobufjs would cut it short, and a name
   *   cut short is another name
   */
  override string(): string {
    const start = this.pos;
    const length = this.uint32();
    if (length > this.len - this.pos) throw new RangeError('a string is longer than its message');
    this.pos = start;
    return super.string();
  }
}

/**
 * A Long, which protobufjs gives where the process has the package of that name, as the number that it gives otherwise and
 * declares as a Long all the same. Tree sizes and counts stay below 2^53 by construction (2^53 entries at 20,000 a second
 * are 14,000 years), and no caller-chosen value is a uint64.
 */
function asNumber(value: protobuf.Long | number): protobuf.Long {
  const number =
    typeof value === 'number' ? value : protobuf.util.LongBits.from(value).toNumber(value.unsigned);
  return number as unknown as protobuf.Long;
}

/** Encodes and decodes one protobuf message type. */
export interface Codec<In, Out> {
  /** @throws Error when `value` has a field of the wrong type */
  encode(value: In): Buffer;
  /** @throws Error when `bytes` is not a message of this type. Unset scalar fields read as proto3 defaults. */
  decode(bytes: Uint8Array): Out;
}

const root = new protobuf.Root();
const base = fileURLToPath(new URL('./', import.meta.url));
// google/protobuf/ comes with protobufjs; what else others have published is kept apart from what is ours.
root.resolvePath = (_origin, target) => {
  if (target.startsWith('google/protobuf/')) return target;
  return `${base}${target.startsWith('lastmile/') ? '' : 'third-party/'}${target}`;
};
root.loadSync(
  [
    'google/rpc/status.proto',
    'google/rpc/error_details.proto',
    'grpc/health/v1/health.proto',
    // Those that are there: the client's package has none that only operators and auditors need.
    ...readdirSync(`${base}lastmile/v1`)
      .filter((name) => name.endsWith('.proto'))
      .map((name) => `lastmile/v1/${name}`),
  ],
  { keepCase: false },
);

/**
 * An unset uint64 reads as the number 0 and not as a Long; unset `bytes` as no bytes, where protobufjs has an empty *array*,
 * which nothing that takes bytes takes.
 */
function setDefaults(namespace: protobuf.NamespaceBase): void {
  for (const nested of namespace.nestedArray) {
    if (nested instanceof protobuf.Type) {
      for (const field of nested.fieldsArray) {
        const value = field.type === 'bytes' ? EMPTY : field.long ? 0 : undefined;
        field.long = false;
        field.resolve();
        if (value === undefined || field.repeated || field.map) continue;
        field.typeDefault = value;
        field.defaultValue = value;
        (nested.ctor.prototype as Record<string, unknown>)[field.name] = value;
      }
    }
    if (nested instanceof protobuf.Namespace) setDefaults(nested);
  }
}
setDefaults(root);

/** The codec of the message with this full name, such as `lastmile.v1.SignRequest`. */
export function codec<In extends object, Out extends object>(fullName: string): Codec<In, Out> {
  const type = root.lookupType(fullName);
  return {
    encode: (value) => type.encode(value as { [k: string]: unknown }).finish() as Buffer,
    decode: (bytes) => type.decode(new WireReader(asBuffer(bytes))) as unknown as Out,
  };
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** The message with this full name, as the contract declares it. */
export function messageType(fullName: string): protobuf.Type {
  return root.lookupType(fullName);
}

/** Every method of every service of the public contract, in the order of the .proto files. */
export function declaredMethods(): readonly DeclaredMethod[] {
  const methods: DeclaredMethod[] = [];
  for (const name of ['KeyUse', 'Attestation', 'Admin', 'Audit', 'Approvals'] as const) {
    for (const method of root.lookupService(`lastmile.v1.${name}`).methodsArray) {
      methods.push({
        service: name,
        name: method.name,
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
