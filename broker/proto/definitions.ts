/** Builds protobufjs's types from the generated table. A command needs only a few of them, so each is built on first use. */

import protobuf from 'protobufjs';
import { TYPE_TABLE } from './gen/type-table.ts';

/** A top-level message, enum or service. */
export interface Definition {
  readonly json: Partial<protobuf.IType & protobuf.IEnum & protobuf.IService>;
  /** The full names of the top-level types that its fields refer to. */
  readonly uses: readonly string[];
  /** The base name of its .proto file. Absent for the well-known types. */
  readonly file?: string | undefined;
}

const parsed = new Map<string, Definition>();

/** @throws TypeError unless `fullName`, such as `lastmile.v1.SignRequest`, is declared */
export function definitionOf(fullName: string): Definition {
  const known = parsed.get(fullName);
  if (known !== undefined) return known;
  const text = TYPE_TABLE[fullName];
  if (typeof text !== 'string') throw new TypeError(`${fullName} is not declared`);
  const definition = JSON.parse(text) as Definition;
  parsed.set(fullName, definition);
  return definition;
}

/** Adds a definition and all that it uses to `root`, and returns those that were missing. They are not resolved yet. */
export function addWithUses(root: protobuf.Root, fullName: string): protobuf.ReflectionObject[] {
  const added = add(root, fullName);
  if (added === undefined) return [];
  return [added, ...definitionOf(fullName).uses.flatMap((name) => addWithUses(root, name))];
}

/** Returns a new root with every definition, in the order of the .proto files. */
export function allDefinitions(): protobuf.Root {
  const root = new protobuf.Root();
  for (const fullName of Object.keys(TYPE_TABLE)) add(root, fullName);
  return root;
}

/** Returns undefined if `root` has it already. */
function add(root: protobuf.Root, fullName: string): protobuf.ReflectionObject | undefined {
  const { json, file } = definitionOf(fullName);
  const dot = fullName.lastIndexOf('.');
  const name = fullName.slice(dot + 1);
  const parent = root.define(fullName.slice(0, dot));
  if (parent.get(name) !== null) return undefined;
  const object = fromJson(name, json);
  object.filename = file ?? null;
  parent.add(object);
  return object;
}

function fromJson(name: string, json: Definition['json']): protobuf.ReflectionObject {
  if (json.values !== undefined) return protobuf.Enum.fromJSON(name, json as protobuf.IEnum);
  if (json.methods !== undefined) return protobuf.Service.fromJSON(name, json as protobuf.IService);
  return protobuf.Type.fromJSON(name, json as protobuf.IType);
}
