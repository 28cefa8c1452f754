import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';

/**
 * What a generated client has compiled in, one line each: fields and values with their numbers and types, methods with
 * their messages. A line that goes or changes breaks clients that are out there; one may only be added.
 *
 * `node test/conformance/contract.ts` (part of `npm run types`) adds to contract.txt what is new, and nothing else.
 *
 * contract-releases.ts covers the rest of the public interface: commands, options, configuration keys, metrics and exports.
 */
export const CONTRACT_FILE = fileURLToPath(new URL('./contract.txt', import.meta.url));

const PROTO = fileURLToPath(new URL('../../broker/proto/', import.meta.url));
/** Of what others have published: what Lastmile speaks. The rest of their files is theirs. */
const SPOKEN =
  /^(google\.rpc\.(Status|ErrorInfo|RequestInfo|RetryInfo)|grpc\.health\.v1\.(Health|HealthCheck\w*))[. ]/;

/** The .proto files below `folder`, by their import paths. */
export function protoFiles(folder: string): readonly string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.proto'))
    .sort();
}

/** Ours, by their import paths, such as `lastmile/v1/key_use.proto`. */
export function ownProtoFiles(): readonly string[] {
  return protoFiles(PROTO).filter((file) => file.startsWith('lastmile/'));
}

/** The lines of all .proto files below `folder`. @param instead text to take for that of a file */
export function contractOf(
  folder: string = PROTO,
  instead: ReadonlyMap<string, string> = new Map(),
): readonly string[] {
  const root = new protobuf.Root();
  for (const file of protoFiles(folder)) {
    protobuf.parse(instead.get(file) ?? readFileSync(join(folder, file), 'utf8'), root, { keepCase: true });
  }
  const lines: string[] = [];
  collect(root, lines);
  return [...new Set(lines)].filter((line) => line.startsWith('lastmile.') || SPOKEN.test(line)).sort();
}

function collect(namespace: protobuf.NamespaceBase, lines: string[]): void {
  for (const object of namespace.nestedArray) {
    const name = object.fullName.slice(1);
    if (object instanceof protobuf.Type) {
      for (const field of object.fieldsArray)
        lines.push(`${name}.${field.name} = ${field.id} ${kindOf(field)}`);
    }
    if (object instanceof protobuf.Enum) {
      for (const [value, number] of Object.entries(object.values)) lines.push(`${name}.${value} = ${number}`);
    }
    if (object instanceof protobuf.Service) {
      for (const method of object.methodsArray) {
        const request = `${method.requestStream === true ? 'stream ' : ''}${method.requestType}`;
        const response = `${method.responseStream === true ? 'stream ' : ''}${method.responseType}`;
        lines.push(`${name}.${method.name}(${request}) returns (${response})`);
      }
    }
    if (object instanceof protobuf.Namespace) collect(object, lines);
  }
}

function kindOf(field: protobuf.Field): string {
  const key = field instanceof protobuf.MapField ? `map<${field.keyType}> ` : '';
  // A field of a oneof may come or not, which a proto3 field without one cannot tell.
  const oneof = field.partOf === null ? '' : ` oneof ${field.partOf.name}`;
  return `${key}${field.repeated ? 'repeated ' : ''}${field.type}${oneof}`;
}

export function storedContract(): readonly string[] {
  return readFileSync(CONTRACT_FILE, 'utf8')
    .split('\n')
    .filter((line) => line !== '');
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const lines = new Set([...storedContract(), ...contractOf()]);
  writeFileSync(CONTRACT_FILE, `${[...lines].sort().join('\n')}\n`);
}
