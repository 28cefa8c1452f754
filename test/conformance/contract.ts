import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';

/**
 * Lists the definitions compiled into a generated client, one per line: fields and enum values with their numbers and
 * types, and methods with their messages. Removing or changing a line breaks deployed clients, so the workload API
 * only gains lines. A line of the control API may go if contract-removals.ts lists it.
 *
 * `node test/conformance/contract.ts` (part of `npm run types`) only adds new lines to contract.txt.
 *
 * contract-releases.ts covers the rest of the public interface: commands, options, configuration keys, metrics and
 * exports.
 */
export const CONTRACT_FILE = fileURLToPath(new URL('./contract.txt', import.meta.url));

const PROTO = fileURLToPath(new URL('../../broker/proto/', import.meta.url));
/** The third-party definitions that Lastmile uses. The others are outside the contract. */
const SPOKEN =
  /^(google\.rpc\.(Status|ErrorInfo|RequestInfo|RetryInfo)|grpc\.health\.v1\.(Health|HealthCheck\w*))[. ]/;

/** The .proto files below `folder`, by their import paths. */
export function protoFiles(folder: string): readonly string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.proto'))
    .sort();
}

/** Lastmile's own .proto files by import path, such as `lastmile/v1/key_use.proto`. */
export function ownProtoFiles(): readonly string[] {
  return protoFiles(PROTO).filter((file) => file.startsWith('lastmile/'));
}

/** Returns the contract lines of all .proto files under `folder`. @param instead replacement text, by file */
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
  // A oneof field tracks presence, unlike a plain proto3 field.
  const oneof = field.partOf === null ? '' : ` oneof ${field.partOf.name}`;
  return `${key}${field.repeated ? 'repeated ' : ''}${field.type}${oneof}`;
}

export function storedContract(): readonly string[] {
  return readFileSync(CONTRACT_FILE, 'utf8')
    .split('\n')
    .filter((line) => line !== '');
}

/** Returns the lines of `contract` that only the control listener's services use. All others are the workload API. */
export function controlLines(contract: readonly string[]): readonly string[] {
  const workload = linesUsedBy(['lastmile.v1.KeyUse', 'lastmile.v1.Attestation'], contract);
  const control = linesUsedBy(['lastmile.v1.Admin', 'lastmile.v1.Audit', 'lastmile.v1.Approvals'], contract);
  return [...control.difference(workload)].filter((line) => line.startsWith('lastmile.'));
}

/** Follows the messages of the services' methods, and the types of their fields. */
function linesUsedBy(services: readonly string[], contract: readonly string[]): Set<string> {
  const linesByOwner = Map.groupBy(contract, (line) => line.replace(/\.\w+[ (].*/, ''));
  const ownersByName = Map.groupBy(linesByOwner.keys(), (owner) => owner.split('.').at(-1));
  const owners = new Set(services);
  const used = new Set<string>();
  // A set's iterator also visits what the loop adds.
  for (const owner of owners) {
    for (const line of linesByOwner.get(owner) ?? []) {
      used.add(line);
      const typeNames = line.replace(/^[\w.]+/, '').match(/\w+/g) ?? [];
      for (const type of typeNames.flatMap((name) => ownersByName.get(name) ?? [])) owners.add(type);
    }
  }
  return used;
}

if (import.meta.main) {
  const lines = new Set([...storedContract(), ...contractOf()]);
  writeFileSync(CONTRACT_FILE, `${[...lines].sort().join('\n')}\n`);
}
