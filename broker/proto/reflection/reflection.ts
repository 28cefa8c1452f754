/** Implements gRPC server reflection, which describes a listener's own services to tools such as grpcurl. */

import protobuf from 'protobufjs';
import { type ListenerRole, methodsOf } from '../../base/methods.ts';
import { allDefinitions } from '../definitions.ts';
import { describeFiles, type ProtoFile } from './descriptors.ts';

/** The fields of `grpc.reflection.v1` that are used here. `v1alpha` has the same. */
const MESSAGES = `syntax = "proto3";
  message Request {
    string host = 1;
    oneof query {
      string file_by_filename = 3;
      string file_containing_symbol = 4;
      bytes file_containing_extension = 5;
      string all_extension_numbers_of_type = 6;
      string list_services = 7;
    }
  }
  message Response {
    message Files { repeated bytes descriptors = 1; }
    message ExtensionNumbers { string base_type_name = 1; }
    message Service { string name = 1; }
    message Services { repeated Service services = 1; }
    message Error { int32 code = 1; string message = 2; }
    string valid_host = 1;
    bytes original_request = 2;
    Files files = 4;
    ExtensionNumbers extension_numbers = 5;
    Services list = 6;
    Error error = 7;
  }`;

interface Request {
  readonly host: string;
  readonly query: keyof Request | undefined;
  readonly fileByFilename: string;
  readonly fileContainingSymbol: string;
  readonly fileContainingExtension: Uint8Array;
  readonly allExtensionNumbersOfType: string;
  readonly listServices: string;
}

/** A response repeats its request, and must fit the memory that a gateway reserves for it. */
const MAX_REQUEST_BYTES = 1024;
const NOT_FOUND = { error: { code: 5, message: 'this listener has no such file, symbol or extension' } };
const NO_QUERY = { error: { code: 3, message: 'the request has no known query' } };
/** No service refers to it, but a tool needs it to print the details of an error. */
const ERROR_DETAIL = 'google.rpc.ErrorInfo';

class Reflection {
  readonly #request: protobuf.Type;
  readonly #response: protobuf.Type;
  readonly #services: readonly string[];
  /** Only the files that this listener's services need. */
  readonly #files: ReadonlyMap<string, ProtoFile>;

  constructor(role: ListenerRole) {
    const { root } = protobuf.parse(MESSAGES);
    this.#request = root.lookupType('Request');
    this.#response = root.lookupType('Response');
    const methods = methodsOf(role).filter(({ service }) => service !== 'Reflection');
    this.#services = [...new Set(methods.map(({ path }) => path.slice(1, path.lastIndexOf('/'))))];
    const all = describeFiles(allDefinitions());
    const own = [...this.#services, ERROR_DETAIL].flatMap((symbol) =>
      withImports(all, fileWith(all, symbol)),
    );
    this.#files = new Map(own.map((file) => [file.name, file]));
  }

  answer(payload: Uint8Array): Uint8Array | undefined {
    const request = this.#decode(payload);
    if (request === undefined) return undefined;
    return this.#response
      .encode({ validHost: request.host, originalRequest: payload, ...this.#result(request) })
      .finish();
  }

  #decode(payload: Uint8Array): Request | undefined {
    if (payload.length > MAX_REQUEST_BYTES) return undefined;
    try {
      return this.#request.decode(payload) as unknown as Request;
    } catch (_malformed) {
      return undefined;
    }
  }

  #result(request: Request): object {
    switch (request.query) {
      case 'listServices':
        return { list: { services: this.#services.map((name) => ({ name })) } };
      case 'fileByFilename':
        return this.#described(this.#files.get(request.fileByFilename));
      case 'fileContainingSymbol':
        return this.#described(fileWith(this.#files, request.fileContainingSymbol));
      // No message has extensions.
      case 'fileContainingExtension':
        return NOT_FOUND;
      case 'allExtensionNumbersOfType': {
        const baseTypeName = request.allExtensionNumbersOfType;
        return fileWith(this.#files, baseTypeName) ? { extensionNumbers: { baseTypeName } } : NOT_FOUND;
      }
      default:
        return NO_QUERY;
    }
  }

  #described(file: ProtoFile | undefined): object {
    if (file === undefined) return NOT_FOUND;
    return { files: { descriptors: withImports(this.#files, file).map(({ descriptor }) => descriptor) } };
  }
}

function fileWith(files: ReadonlyMap<string, ProtoFile>, symbol: string): ProtoFile | undefined {
  return [...files.values()].find(({ symbols }) => symbols.includes(symbol));
}

/** Returns the file first, then everything that it imports directly or indirectly. */
function withImports(files: ReadonlyMap<string, ProtoFile>, file: ProtoFile | undefined): ProtoFile[] {
  if (file === undefined) return [];
  return [...new Set([file, ...file.imports.flatMap((name) => withImports(files, files.get(name)))])];
}

/** Built at the first request, because most brokers never get one. */
const reflections = new Map<ListenerRole, Reflection>();

/** Answers one message of `ServerReflectionInfo`. Returns undefined if it is malformed or too long. */
export function reflect(role: ListenerRole, payload: Uint8Array): Uint8Array | undefined {
  const reflection = reflections.get(role) ?? new Reflection(role);
  reflections.set(role, reflection);
  return reflection.answer(payload);
}
